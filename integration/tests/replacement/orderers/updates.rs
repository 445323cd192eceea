//! Config updates of the test channel.

use std::time::Instant;

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use integration::administration;
use integration::client::broadcast;
use integration::material::{ORDERER_MSP_ID, ORDERERS};
use integration::process::tail;
use integration::site::{STEP_TIMEOUT, wait_until};
use prost::Message as _;

use super::{Orderers, POLL};

impl Orderers {
    /// An update of the batch size, ready to be sent.
    pub fn batch_size_update(&self, config_block: &[u8]) -> Bytes {
        self.update(config_block, &["batch-size", "--max-messages", "3"])
    }

    /// An update that names another port and another TLS certificate for a node, ready to be sent.
    pub fn move_update(&self, id: u16) -> Bytes {
        let (number, address) = (id.to_string(), format!("127.0.0.1:{}", self.new_port(id)));
        let certificate = self.new_tls.as_ref().unwrap().certificate.display().to_string();
        let named = ["consenter", "replace", "--id", &number, "--address", &address];
        let wish = [&named[..], &["--client-tls", &certificate, "--server-tls", &certificate]].concat();
        self.update(&self.genesis, &wish)
    }

    /// Has a node take the first update of the channel, and waits until all nodes serve the block that brings it.
    pub async fn put_in_force(&self, at: u16, update: Bytes) {
        self.send_update(at, update).await;
        let since = Instant::now();
        for id in 1..=ORDERERS {
            while !self.blocks(id).await.unwrap_or_default().iter().skip(1).any(|block| is_config(block)) {
                assert!(since.elapsed() < STEP_TIMEOUT, "orderer {id}: {}", self.processes[&id].log_tail());
                tokio::time::sleep(POLL).await;
            }
        }
    }

    /// A change of the configuration in this block, as the `channel` tool words it, ready to be sent.
    pub fn update(&self, config_block: &[u8], wish: &[&str]) -> Bytes {
        self.before_step();
        let (user, msp_id) = self.keys.user();
        administration::ready(config_block, wish, &[self.keys.orderer_administrator()], &user, msp_id).unwrap()
    }

    /// The newest config block that a node serves.
    pub async fn config_block(&self, id: u16) -> Option<Vec<u8>> {
        self.blocks(id).await?.into_iter().rev().find(|block| is_config(block))
    }

    /// Has a node take a change, and waits until it serves the block that brings it, which is given.
    pub async fn change(&self, at: u16, wish: &[&str]) -> Vec<u8> {
        let since = Instant::now();
        let before = self.config_block(at).await.unwrap();
        self.send_update(at, self.update(&before, wish)).await;
        loop {
            if let Some(now) = self.config_block(at).await.filter(|now| *now != before) {
                return now;
            }
            assert!(since.elapsed() < STEP_TIMEOUT, "orderer {at}: {}", tail(&self.said(at), 20));
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until a node serves the config block that another has given. Their signatures may differ.
    pub async fn wait_for_config(&self, id: u16, block: &[u8]) {
        let header = |block: &[u8]| Block::decode(block).unwrap().header;
        let has_it = async || Ok(self.config_block(id).await.is_some_and(|newest| header(&newest) == header(block)));
        wait_until(&format!("orderer {id} serves the config block"), has_it).await.unwrap();
    }

    /// Waits while the node does not serve the channel yet, or its new group still rises. It submits nothing then.
    async fn send_update(&self, at: u16, update: Bytes) {
        let since = Instant::now();
        while let Err(error) = broadcast(&self.endpoint(at), [update.clone()]).await {
            let why = format!("{error:#}");
            // It may still be ordered, and the callers wait for its block.
            if why.contains("did not confirm") {
                return;
            }
            let is_early =
                ["cannot serve channel", "not connected to enough nodes", "has not learnt yet", "it has moved"]
                    .iter()
                    .any(|it| why.contains(it));
            assert!(is_early && since.elapsed() < STEP_TIMEOUT, "{why}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// How the `channel` tool is told where a node is and who it is, with the keys of `whose`.
    pub fn described(&self, id: u16, whose: u16) -> Vec<String> {
        let keys = self.keys.orderer(whose.into());
        let file = |name: &str| keys.join(name).display().to_string();
        let (tls, identity) =
            (file("tls/server.crt"), file(&format!("msp/signcerts/o{whose}.orderer.example.com-cert.pem")));
        let words = ["--address", &self.address(id), "--msp-id", ORDERER_MSP_ID, "--identity", &identity];
        [&words[..], &["--client-tls", &tls, "--server-tls", &tls]].concat().into_iter().map(str::to_owned).collect()
    }

    /// Makes the address of this node, which need not run, the channel's only endpoint. Returns the config block.
    pub async fn name_endpoint(&self, id: u16) -> Vec<u8> {
        let config = ChannelConfig::from_block(&Block::decode(&self.genesis[..]).unwrap()).unwrap();
        let organisation = config.orderer_organizations().keys().next().unwrap();
        self.change(1, &["endpoints", "--org", organisation, "--set", &self.address(id)]).await
    }
}

fn is_config(block: &[u8]) -> bool {
    fabric_proto::block::is_config(Block::decode(block).unwrap().entries())
}
