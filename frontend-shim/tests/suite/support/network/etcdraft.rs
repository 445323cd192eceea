//! The same network on a channel of type etcdraft, where any writer may sign blocks.
//! Such a configuration names no identities.

use bytes::Bytes;
use fabric_channel::{ChannelConfig, ConfigContent};
use fabric_proto::common::{Block, BlockData, BlockHeader};
use fabric_proto::etcdraft::{ConfigMetadata, Consenter};
use fabric_proto::metadata::block_metadata;
use fabric_proto::orderer::ConsensusType;
use prost::Message as _;

use super::{Network, config_entry};

impl Network {
    /// Turns the network's channel into one of type etcdraft, from its first block on.
    pub fn on_etcdraft(mut self) -> Self {
        let consenters = self.config.consenters().iter().map(|consenter| Consenter {
            host: consenter.host.clone(),
            port: consenter.port.into(),
            client_tls_cert: consenter.client_tls_cert.to_pem().into(),
            server_tls_cert: consenter.server_tls_cert.to_pem().into(),
        });
        let metadata = ConfigMetadata { consenters: consenters.collect(), options: None }.encode_to_vec().into();
        let consensus = ConsensusType { r#type: "etcdraft".to_owned(), metadata, state: 0 };

        let mut tree = self.config.bundle().tree().clone();
        let orderer = tree.root.as_mut().unwrap().groups.get_mut("Orderer").unwrap();
        orderer.values.remove("Orderers");
        orderer.values.get_mut("ConsensusType").unwrap().value = consensus.encode_to_vec().into();
        let any_writer = orderer.policies["Writers"].clone();
        orderer.policies.insert("BlockValidation".to_owned(), any_writer);

        let data = BlockData { data: vec![config_entry(&ConfigContent { config: Some(tree), last_update: None })] };
        let data_hash = Bytes::copy_from_slice(&data.hash());
        self.genesis = Block {
            header: Some(BlockHeader { number: 0, previous_hash: Bytes::new(), data_hash }),
            data: Some(data),
            metadata: Some(block_metadata(0, Bytes::new(), Vec::new())),
        };
        self.config = ChannelConfig::from_block(&self.genesis).unwrap();
        self
    }
}
