//! A peer's `core.yaml`.

use std::path::Path;

use crate::crypto_folder::PEER_DOMAIN;
use crate::material::PEER_MSP_ID;

/// What a peer must be told. It finds its orderers in the channel, and asks all of them: policy `cluster`. It leaves
/// one that keeps blocks from it which others have, after three seconds; in v2.5, that answers to nothing any more.
pub(super) fn configuration(folder: &Path, keys: &Path, port: u16) -> String {
    let (folder, keys) = (folder.display(), keys.display());
    let [chaincode, operations] = [port + 1, port + 2];
    format!(
        "peer:
  id: peer0.{PEER_DOMAIN}
  networkId: test
  address: 127.0.0.1:{port}
  listenAddress: 127.0.0.1:{port}
  chaincodeAddress: 127.0.0.1:{chaincode}
  chaincodeListenAddress: 127.0.0.1:{chaincode}
  localMspId: {PEER_MSP_ID}
  mspConfigPath: {keys}/msp
  fileSystemPath: {folder}/data
  tls:
    enabled: true
    cert: {{file: {keys}/tls/server.crt}}
    key: {{file: {keys}/tls/server.key}}
    rootcert: {{file: {keys}/tls/ca.crt}}
  authentication: {{timewindow: 15m}}
  BCCSP: {{Default: SW, SW: {{Hash: SHA2, Security: 256}}}}
  deliveryclient: {{policy: cluster, blockGossipEnabled: false, blockCensorshipTimeoutKey: 3s}}
  keepalive: {{deliveryClient: {{interval: 10s, timeout: 10s}}}}
  gossip:
    bootstrap: 127.0.0.1:{port}
    endpoint: 127.0.0.1:{port}
    externalEndpoint: 127.0.0.1:{port}
    useLeaderElection: false
    orgLeader: true
    pvtData:
      pullRetryThreshold: 60s
      transientstoreMaxBlockRetention: 20000
      reconcileBatchSize: 10
      reconcileSleepInterval: 1m
      implicitCollectionDisseminationPolicy: {{requiredPeerCount: 0, maxPeerCount: 1}}
  handlers:
    endorsers: {{escc: {{name: DefaultEndorsement}}}}
    validators: {{vscc: {{name: DefaultValidation}}}}
  discovery: {{enabled: true, authCacheEnabled: true, authCacheMaxSize: 1000, authCachePurgeRetentionRatio: 0.75}}
  gateway: {{enabled: true, endorsementTimeout: 30s, broadcastTimeout: 30s, dialTimeout: 2m}}
  maxRecvMsgSize: 104857600
  maxSendMsgSize: 104857600
chaincode:
  mode: net
  externalBuilders: [{{name: as_a_service, path: {folder}/builder}}]
  startuptimeout: 300s
  executetimeout: 30s
  installTimeout: 300s
  system: {{_lifecycle: enable, cscc: enable, qscc: enable}}
ledger:
  state: {{stateDatabase: goleveldb, totalQueryLimit: 10000}}
  history: {{enableHistoryDatabase: false}}
  pvtdataStore:
    collElgProcMaxDbBatchSize: 5000
    collElgProcDbBatchesInterval: 1000
    deprioritizedDataReconcilerInterval: 60m
    purgeInterval: 100
  snapshots: {{rootDir: {folder}/data/snapshots}}
operations: {{listenAddress: \"127.0.0.1:{operations}\"}}
metrics: {{provider: disabled}}
"
    )
}
