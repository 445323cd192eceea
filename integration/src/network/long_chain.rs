//! Writes a long chain into the ledgers of stopped nodes, without ordering it.
//!
//! The blocks are linked and signed by three consenters, so nodes, peers and `channel verify` accept them. Their
//! envelopes have a placeholder for a signature. The nodes go on after the last block as they do after one that Fabric's orderers left.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use block_store::consenter_history::last_config;
use block_store::ledger::{Ledger, Tip};
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{
    Block, BlockData, BlockHeader, ChannelHeader, Envelope, Header, HeaderType, MetadataSignature, Payload,
};
use fabric_proto::metadata::{block_metadata, metadata_value, ordered_by, signatures_slot};
use frontend_shim::identity::local_msp::LocalMsp;
use orderer_node::execution::signer::{BlockSigner, SignatureStyle};
use prost::Message as _;

use super::{CHANNEL, DATA, Network};
use crate::folder;
use crate::material::ORDERER_MSP_ID;
use crate::site::NodeId;

/// Blocks of one size.
#[derive(Clone, Copy, Debug)]
pub struct Filler {
    /// How many.
    pub blocks: u64,
    /// Envelopes in each.
    pub envelopes: u64,
    /// Bytes of data in an envelope.
    pub data_bytes: usize,
}

impl Network {
    /// Appends these blocks to the chain of node 1, and gives every node that chain and nothing else. Returns its
    /// height.
    ///
    /// # Errors
    /// A node runs, the chain ends with a block that has no certificate, or files cannot be written.
    pub fn lengthen_chain(&self, fillers: &[Filler]) -> anyhow::Result<u64> {
        ensure!(self.nodes.is_empty(), "nodes {:?} run", self.running());
        let made = self.folder.path().join("ledger");
        if self.ledger_dir(1).exists() {
            fs::rename(self.ledger_dir(1), &made)?;
        }
        let height = self.fill(&made, fillers)?;
        for id in self.ids() {
            let data = self.file(id, DATA);
            if data.exists() {
                self.wipe(id)?;
            }
            folder::copy(&made, &self.ledger_dir(id))?;
            fs::create_dir(data.join("joined"))?;
            fs::write(data.join(format!("joined/{CHANNEL}.taken-over")), format!("asking {}", height - 1))?;
        }
        fs::remove_dir_all(made)?;
        Ok(height)
    }

    fn fill(&self, dir: &Path, fillers: &[Filler]) -> anyhow::Result<u64> {
        let ledger = Ledger::open(dir)?;
        ledger.append(0, self.genesis.clone())?;
        ensure!(ledger.certified_height() == ledger.height(), "the newest block has no certificate");
        let signer = |id| {
            let msp = LocalMsp::load(&self.keys.orderer(id).join("msp"), ORDERER_MSP_ID)?;
            anyhow::Ok((id, BlockSigner::new(Arc::new(msp.identity().clone()))))
        };
        let signers = (1..=3).map(signer).collect::<anyhow::Result<Vec<_>>>()?;
        for filler in fillers {
            let at_once = (BYTES_AT_ONCE / (filler.envelopes * (filler.data_bytes as u64 + 100))).clamp(1, 4096);
            let end = ledger.height() + filler.blocks;
            while ledger.height() < end {
                append(&ledger, &Filler { blocks: at_once.min(end - ledger.height()), ..*filler }, &signers)?;
            }
        }
        Ok(ledger.height())
    }
}

/// Stores each block as a node does: with one signature, and then its certificate.
fn append(ledger: &Ledger, filler: &Filler, signers: &[(NodeId, BlockSigner)]) -> anyhow::Result<()> {
    let tip = ledger.tip().context("the ledger is empty")?;
    let config = last_config(ledger, tip.number)?;
    let blocks = cut(tip, filler);
    let value = |number| metadata_value(config, ordered_by(number));
    let sign = |(id, signer): &(NodeId, BlockSigner)| -> anyhow::Result<Vec<MetadataSignature>> {
        let style = SignatureStyle::Identifier(*id);
        blocks.iter().map(|(header, _)| Ok(signer.sign(style, &value(header.number), &header.der())?)).collect()
    };
    let signed: anyhow::Result<Vec<_>> = std::thread::scope(|scope| {
        let threads: Vec<_> = signers.iter().map(|signer| scope.spawn(|| sign(signer))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a signer has panicked"))?).collect()
    });
    let signed = signed?;
    for (at, (header, data)) in blocks.into_iter().enumerate() {
        let (number, signatures) = (header.number, signed.iter().map(|all| all[at].clone()).collect::<Vec<_>>());
        let metadata = block_metadata(config, ordered_by(number), signatures[..1].to_vec());
        let block = Block { header: Some(header), data: Some(BlockData { data }), metadata: Some(metadata) };
        ledger.append(number, block.encode_to_vec().into())?;
        ledger.certify(number, signatures_slot(value(number), signatures))?;
    }
    Ok(ledger.sync()?)
}

/// The headers and envelopes of the blocks after this one. No two envelopes are equal.
fn cut(mut tip: Tip, filler: &Filler) -> Vec<(BlockHeader, Vec<Bytes>)> {
    // Peers read the channel of a block from its first envelope.
    let kind = HeaderType::EndorserTransaction.into();
    let channel_header = ChannelHeader { r#type: kind, channel_id: CHANNEL.to_owned(), ..ChannelHeader::default() };
    let header = Some(Header { channel_header: channel_header.encode_to_vec().into(), ..Header::default() });
    let payload = Payload { header, data: vec![0; filler.data_bytes.max(16)].into() };
    // The data is at the end.
    let template = payload.encode_to_vec();
    let envelope = |number: u64, at: u64| {
        let payload = [&template[..template.len() - 16], &number.to_be_bytes(), &at.to_be_bytes()].concat().into();
        Bytes::from(Envelope { payload, signature: Bytes::from_static(b"none") }.encode_to_vec())
    };
    let block = |number| {
        let data: Vec<_> = (0..filler.envelopes).map(|at| envelope(number, at)).collect();
        let (previous_hash, data_hash) = (tip.header_hash.to_vec().into(), data_hash(&data).to_vec().into());
        let header = BlockHeader { number, previous_hash, data_hash };
        tip.header_hash = header.hash();
        (header, data)
    };
    (tip.number + 1..=tip.number + filler.blocks).map(block).collect()
}

/// About so many bytes of blocks are in memory at a time.
const BYTES_AT_ONCE: u64 = 16 << 20;
