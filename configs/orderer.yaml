# An ordering node or a standalone frontend, configured as a Fabric orderer is. An orderer.yaml of Fabric 2 or 3 is
# read too. This one shows the keys that have an effect here. Values are the defaults, unless a comment names another.
# docs/reference/settings.md is generated from these comments and values.
#
# The programs look for the file in $FABRIC_CFG_PATH, then in the working directory, then in /etc/hyperledger/fabric.
# Relative paths start at the folder of this file. A variable overrides a key: ORDERER_GENERAL_TLS_ENABLED sets
# General.TLS.Enabled. Lists are [a, b], durations 500ms, 20s or 1h2m, sizes 1048576, 10 KB or 1 MB.
# FABRIC_LOGGING_SPEC and FABRIC_LOGGING_FORMAT control the log. `orderer config` prints the settings that result.

General:
  # Where applications and peers connect, and the other nodes too unless Cluster has its own listener. The address is
  # an IP address or a name of this machine. Port 0 lets the system choose.
  ListenAddress: 127.0.0.1
  ListenPort: 7050

  TLS:
    # TLS for clients. Nodes always use TLS with each other, so this may be false only if Cluster has its own listener.
    # Default: false.
    Enabled: true
    # The server's certificate and key (docs/keys.md). TLS needs both. Default: none.
    Certificate: tls/server.crt
    PrivateKey: tls/server.key
    # true: a client needs a certificate under an authority of a channel's organisation or of ClientRootCAs.
    # false: a client certificate is requested but not verified.
    ClientAuthRequired: false
    # The authorities of clients, besides those of the channels.
    ClientRootCAs: []
    # Also accept client certificates that were valid this long ago, so that expired ones can be replaced.
    TLSHandshakeTimeShift: 0s

  Keepalive:
    # A connection that is idle this long is pinged, and closed if no answer comes in time.
    ServerInterval: 7200s
    ServerTimeout: 20s

  # Time in which a connection must have finished its handshake. TLS never gets more than 5 s.
  ConnectionTimeout: 5s

  # Bytes in one gRPC message. Blocks and envelopes of the largest allowed size must fit. A client never gets to send
  # more than the default.
  MaxRecvMsgSize: 104857600
  MaxSendMsgSize: 104857600

  # Streams on one connection; further ones wait at the client. 0 stands for 20,000.
  MaxConcurrentStreams: 0

  Limits:
    # How long a Deliver stream may wait for its next request. 0 or a negative time is no limit.
    DeliverSeekTimeout: 0s
    Concurrency:
      # Deliver streams that wait for a request. Here and below, 0 or -1 is no limit, and deliver_sessions_rejected or
      # broadcast_sessions_rejected counts the streams that are refused. The memory of streams is bounded without these
      # limits (docs/reference/limits.md).
      DeliverPreAuth: 0
      # Deliver streams that serve whole blocks, and those that serve headers. A peer has one of the first kind for each
      # channel. On a BFT channel it also has one of the second kind at every other orderer.
      DeliverService: 0
      DeliverHeaderService: 0
      # Deliver streams of clients that show a consenter's TLS key. They count here and not above, and as many may wait
      # for a request when DeliverPreAuth is used up.
      ClusterReplication: 0
      # Broadcast streams before their first envelope, and after it. If either has a limit, a stream ends after five
      # minutes without an envelope.
      BroadcastPreAuth: 0
      BroadcastService: 0

  Throttling:
    # Envelopes a second of all clients together; 0 is no limit. Clients that show a TLS certificate get equal shares,
    # and so do their organisations. It delays them, and refuses nothing. Without TLS.ClientAuthRequired, a client can
    # evade it.
    Rate: 0
    # A client that is idle this long loses its share.
    InactivityTimeout: 5s

  Cluster:
    # A separate listener for other nodes and frontends. The channel configuration must name the key of its certificate.
    # orderer.yaml needs all four of these, or none. Without them, the clients' listener and certificate are used.
    ListenAddress:
    ListenPort:
    ServerCertificate:
    ServerPrivateKey:
    # The certificate with which this process dials nodes and pulls blocks. The channel configuration must name a node's
    # key. Without these two, a node uses its server certificate.
    ClientCertificate:
    ClientPrivateKey:
    # How early the log warns that a certificate of this node expires.
    CertExpirationWarningThreshold: 168h

  # Channels are joined with osnadmin; any other value asks for a system channel, and is refused. The older
  # GenesisMethod is read only if BootstrapMethod is not set.
  BootstrapMethod: none

  # The local MSP folder, and the organisation that owns the node. The certificate in signcerts/ is the one that the channel
  # configuration names as consenter identity; its key is found in keystore/, whatever its file is called.
  LocalMSPDir: msp
  LocalMSPID: SampleOrg

  BCCSP:
    # SW: the signing key is in a file. PKCS11: it is in a token (docs/keys.md#use-an-hsm).
    Default: SW
    SW:
      # SHA3 and 384 are accepted too. They have no effect: the key decides the curve, and the channel's MSP the hash.
      Hash: SHA2
      Security: 256
      FileKeyStore:
        # Another folder for the private key than keystore/ of the local MSP. Fabric reads only KeyStorePath, so a
        # KeyStore that does not exist is ignored with a warning.
        KeyStore:
    PKCS11:
      # The vendor's library, the token's label and the user's PIN. A token needs all three.
      Library:
      Label:
      Pin:
      # Like those of SW, these have no effect.
      Hash: SHA2
      Security: 256
      # The key's CKA_ID, if that is not its SKI: one id, or a list of entries {SKI: hex, ID: text}. No variable can set
      # the list.
      AltID:
      KeyIDs: []

  Authentication:
    # How far the time in a request for blocks may be from this machine's.
    TimeWindow: 15m
    # true lets clients with expired identities through.
    NoExpirationChecks: false

FileLedger:
  # The data folder. It holds ledgers, checkpoints and (unless BFT.JournalDir is set) journals.
  Location: /var/hyperledger/production/orderer

# Health, metrics, log levels and version, over HTTP. With TLS, /metrics and /logspec need a client certificate.
# /healthz, /readyz, /ok-to-stop and /version need one only with ClientAuthRequired.
Operations:
  # Where probes and Prometheus connect. Default: not served.
  ListenAddress: 127.0.0.1:8443
  TLS:
    # TLS for this listener, with its certificate and key.
    Enabled: false
    Certificate:
    PrivateKey:
    # Require a client certificate for all paths, health checks included.
    ClientAuthRequired: false
    # The authorities of its clients.
    ClientRootCAs: []
    # Also accept client certificates that were valid this long ago.
    TLSHandshakeTimeShift: 0s

Metrics:
  # prometheus (served at the operations listener), statsd (sent to a server; only in orderer.yaml), or disabled.
  Provider: disabled
  Statsd:
    # udp or tcp.
    Network: udp
    # The StatsD server. The provider statsd needs it. Default: none.
    Address: 127.0.0.1:8125
    # The time between two reports.
    WriteInterval: 30s
    # What every name begins with.
    Prefix:

# The channel participation API, which osnadmin uses.
Admin:
  # Where osnadmin connects. Default: not served.
  ListenAddress: 127.0.0.1:9443
  TLS:
    # With false, whoever reaches the port can fetch blocks and remove channels. Default: false.
    Enabled: true
    # The certificate and key of this listener. While TLS is on and both are missing, the port is closed.
    Certificate:
    PrivateKey:
    # Must be true with TLS. Default: false.
    ClientAuthRequired: true
    # The authorities of administrators. Every certificate under them is admitted, so use one that issues no others.
    ClientRootCAs: []
    # Also accept client certificates that were valid this long ago.
    TLSHandshakeTimeShift: 0s

ChannelParticipation:
  # false is taken as true, as in Fabric v3. To close the API, leave Admin.ListenAddress empty.
  Enabled: true
  # The largest join block or update from osnadmin.
  MaxRequestBodySize: 1 MB

Consensus:
  # Where Fabric's orderer kept its write-ahead logs and snapshots. The node keeps nothing there. A start closes both
  # to other users, and moves journals out of WALDir (docs/backup-and-recovery.md#where-the-journals-are).
  WALDir:
  SnapDir:

# Settings that Fabric's orderer does not have. The whole section is optional.
BFT:
  # A folder for the journals, such as on another disk than the ledgers. It must be as durable as the data folder
  # (docs/backup-and-recovery.md#where-the-journals-are). Default: in the data folder.
  JournalDir:

  # full: the node syncs its disk before it acknowledges or votes. none is for measurements only: a power loss can
  # then make the node cast conflicting votes.
  Durability: full

  # full: this node verifies every envelope's signature against the channel's Writers policy. frontends: only the
  # frontends do, so no frontend or node may be malicious. Configuration updates are always verified.
  Verification: full

  # Serve Broadcast and Deliver from this process. Turn it off if only standalone frontends should. The node then
  # collects no certificates, so `status` shows its blocks as not certified, and it cannot prune them.
  EmbeddedFrontend: true

  # Verify the signatures of clients and busy frontends with this project's own, faster curve arithmetic. false leaves
  # them to AWS-LC, like votes and block signatures (docs/security.md#cryptography). Nodes may differ in it.
  SignatureTables: true

  # Measure the processor time of each stage of the pipeline (docs/monitoring.md#processor-time-by-stage).
  StageTimes: true

  # Time every stage entry instead of one in 16. This costs more processor time.
  StageTimesExact: false

  # The most client connections that are open at a time (docs/reference/limits.md#clients).
  ConnectionsMax: 8192

  # Genesis blocks, or later config blocks, of channels to join at start, besides those joined with osnadmin. Take
  # a genesis block out once its channel orders (docs/backup-and-recovery.md#a-volume-is-missing).
  Channels: []

  # Dials a consenter at another address than its channels name, as in [orderer2.example.com:7050=10.0.0.2:7050].
  AddressOverrides: []

  # Only for frontend-shim: its listeners for clients, in place of General.ListenAddress (docs/frontends.md#listeners).
  Listeners: []

  Audit:
    # The folder of the audit log (docs/audit.md). Setting it turns the log on.
    Dir:
    # The bound on all its files together: at least 10 MiB, and less than 4 GiB.
    MaxSize: 100 MB

  Ordering:
    # A request that waits this long is forwarded to all nodes. After twice as long, this node asks for a leader
    # change. Slow decisions raise the timeout, up to the maximum. A node that has lost its disk waits for an absent
    # member as long as the maximum.
    RequestTimeout: 400ms
    RequestTimeoutMax: 10s
    # A leader whose decisions take this long is not replaced as slow, and a dead one only after twice as long. It
    # counts only if it is more than two round trips, which the nodes measure (docs/wide-area.md).
    DecisionTime: 0s
    # Decisions between two checkpoints, unless the channel sets it. Keep it equal on all nodes of a group, or few
    # checkpoints become stable and journals grow. The log and the status name a member that differs. A node that lost
    # its disk votes again only after the next checkpoint, and journals hold up to three intervals.
    # A channel can name at most 100,000.
    CheckpointInterval: 150
    # The most requests (bundles of envelopes) that this node proposes at once, from 1 to 4,096.
    BatchRequestsMax: 400
    # The level that this node consents to. Raising it cannot be undone. Without it, the node consents to the
    # highest level (docs/upgrading.md#raise-the-level).
    Level:
    # How long a group without channels must be quiet before it ends, at least 3 s. Keep it equal on all nodes.
    RestTime: 5m
    # Drop the oldest blocks of a channel whose ledger has more MiB than this, at least 128. 0 keeps all. Dropped
    # blocks are not archived (docs/pruning.md).
    LedgerMiBMax: 0
    # The pace at which ledgers, journals and checkpoints are read to find damage. 0 turns that off
    # (docs/backup-and-recovery.md#damaged-files).
    ScrubMiBPerSecond: 2
    # Also serve the clients of channels that this node only follows (docs/frontends.md#a-follower-as-a-frontend).
    ServeFollowed: false
    # Consenters that a takeover from Fabric's orderers does not wait for, as in [orderer4.example.com:7050]. A block
    # that only they have is lost (docs/migrate-from-fabric.md#if-a-node-does-not-come-back).
    TakeOverWithout: []

    # This and the next five must be equal on all nodes and standalone frontends of a group. A channel can name
    # its own, and only those can change once it is joined (docs/configuration.md#shared-settings).
    #
    # byzantine: up to f nodes may be malicious. crash: 2f + 1 nodes tolerate f that stop, but one malicious node can
    # break the group.
    FaultModel: byzantine
    # Spare nodes, and the ids of the consenters with more weight. This needs 3f + 1 + delta consenters, of which 2f
    # are heavy, or 2f + 1 + delta with f heavy ones if the group is crash-only. Choose heavy nodes that are near each
    # other. With 0 and none, all weigh the same.
    Delta: 0
    Heavy: []
    # The ids of the consenters that lead first, in this order; the others follow by id.
    Leaders: []
    # How many instances may be open at once, at most 32. The simulator tests values up to 16.
    Window: 1
    # Sign blocks one round before the decision, on channels whose BlockValidation policy needs a quorum by weight. Each
    # start names the other channels.
    Tentative: false

  Sockets:
    # A Unix socket that serves Broadcast and Deliver to programs on this machine.
    Broadcast:
    # The Unix socket for `orderer status` and the other commands for a running node (docs/monitoring.md#status).
    # Default: status.sock in the data folder.
    Status:
