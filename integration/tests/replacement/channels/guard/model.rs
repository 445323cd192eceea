//! A channel without processes: its configuration, and everybody's keys. It tries things out by really signing them.

use std::fs;
use std::sync::Arc;

use block_store::certificate::CertificateVerifier;
use block_store::group::ordering_group;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Known, Refusal};
use fabric_channel::authoring::edit::BatchEdit;
use fabric_channel::authoring::{SignedUpdate, UpdateDraft};
use fabric_channel::config_transaction::{self, EnvelopeSigner as _};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{Bundle, ChannelConfig, ConfigChange, Consenter, ExpiryCheck, bft_quorum, filters};
use fabric_proto::common::{BlockHeader, IdentifierHeader, Metadata, MetadataSignature, SignatureHeader};
use fabric_proto::metadata::{SignerHeader, signature_preimage};
use fabric_proto::{Envelope, canonical};
use integration::crypto_folder::CryptoFolder;
use integration::material::{self, Cutting, ORDERER_MSP_ID};
use mod_smart::settings::GroupSettings;
use prost::Message as _;

use super::authorities::{Authority, Holder};
use super::edits::make_raft;
use crate::orderers::CHANNEL;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bft,
    Raft,
}

pub struct Model {
    pub config: ChannelConfig,
    /// The first root, a second one and an intermediate below that, of the first organisation; the root of [`SECOND`].
    pub authorities: [Authority; 4],
    /// One under each authority.
    pub administrators: Vec<Holder>,
    /// Those that run, and those that may come.
    pub nodes: Vec<Node>,
    user: Holder,
}

pub struct Node {
    pub port: u16,
    pub tls: Bytes,
    /// What its local MSP holds.
    pub signs_as: Holder,
}

/// A signed update, and where it leads.
pub struct Update {
    pub envelope: Bytes,
    pub next: ChannelConfig,
}

pub const SECOND: &str = "SecondMSP";

impl Model {
    /// Four of six nodes are consenters.
    pub fn new(kind: Kind) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let keys = folder.path().join("crypto");
        orderer_node::dev::make_keys(&keys, 6).unwrap();
        let profile = material::profile_with(&keys, CHANNEL, 7001, &Cutting::default(), &[1, 2, 3, 4]).unwrap();
        let mut model = Self::of(&CryptoFolder::at(&keys), &material::genesis_block(&profile).unwrap());
        if kind == Kind::Raft {
            model.config = model.edited(make_raft);
        }
        model
    }

    /// The channel of a config block, whose six nodes have these keys.
    pub fn of(keys: &CryptoFolder, block: &[u8]) -> Self {
        let config = ChannelConfig::from_block(&prost::Message::decode(block).unwrap()).unwrap();
        let root = Authority::new(ORDERER_MSP_ID, "root", None);
        let intermediate = Authority::new(ORDERER_MSP_ID, "intermediate", Some(&root));
        let authorities = [Authority::of_orderers(keys), root, intermediate, Authority::new(SECOND, "second", None)];
        let node = |at: u16| {
            let folder = keys.orderer((at + 1).into());
            let tls = fs::read(folder.join("tls/server.crt")).unwrap().into();
            Node {
                port: config.consenters()[0].port + at,
                tls,
                signs_as: Holder::of(&folder.join("msp"), ORDERER_MSP_ID),
            }
        };
        let (nodes, (user, msp_id)) = ((0..6).map(node).collect(), keys.user());
        let administrators = authorities.iter().map(|authority| authority.enrol("admin")).collect();
        Self { config, authorities, administrators, nodes, user: Holder::of(&user, msp_id) }
    }

    /// The configuration after an edit, whether or not an update could make it.
    pub fn edited(&self, edit: impl FnOnce(&mut ConfigTree)) -> ChannelConfig {
        let mut tree = self.config.bundle().tree().clone();
        edit(&mut tree);
        ChannelConfig::from_bundle(Bundle::from_tree(CHANNEL, tree).unwrap()).unwrap()
    }

    /// The update that all administrators sign. None if it breaks a rule other than the guard's.
    pub fn update(&self, current: &ChannelConfig, edit: impl FnOnce(&mut ConfigTree)) -> Option<Update> {
        let mut tree = current.bundle().tree().clone();
        edit(&mut tree);
        let mut update = SignedUpdate::read(&UpdateDraft::new(current.bundle(), &tree).ok()?.envelope()).unwrap();
        for administrator in &self.administrators {
            let header: Bytes = header_of(administrator).encode_to_vec().into();
            update.add_signature(header.clone(), administrator.sign(&update.preimage(&header)).unwrap()).unwrap();
        }
        let running = || current.consenters().iter().map(|consenter| &self.node(consenter).signs_as);
        let send = |sender: &Holder| {
            let payload = update.to_payload(&header_of(sender), 0);
            let envelope = Envelope::decode(canonical::encode(&payload, &sender.sign(&payload).unwrap())).unwrap();
            filters::check(current, &envelope, None).is_ok().then_some(envelope)
        };
        let envelope = std::iter::once(&self.user).chain(running()).find_map(send)?;
        let change = ConfigChange::evaluate(current.bundle(), &envelope, ExpiryCheck::Skip).ok()?;
        let order = |node: &Holder| {
            let wrapped = Envelope::decode(config_transaction::wrap(&change, node, [1; 24], 0).unwrap()).unwrap();
            config_transaction::verify(current, &wrapped).ok()
        };
        let next = running().find_map(order)?;
        Some(Update { envelope: envelope.bytes().clone(), next: Arc::unwrap_or_clone(next) })
    }

    /// What a node knows once these consenters have reported.
    pub fn signers(&self, ids: &[u32]) -> Signers {
        let mut signers = Signers::default();
        signers.listen();
        for consenter in self.config.consenters().iter().filter(|consenter| ids.contains(&consenter.id)) {
            signers.learn(consenter, self.node(consenter).signs_as.creator());
        }
        signers
    }

    pub fn all_signers(&self) -> Signers {
        self.signers(&self.config.consenters().iter().map(|consenter| consenter.id).collect::<Vec<_>>())
    }

    pub fn judge(&self, next: &ChannelConfig, signers: &Signers) -> Result<Vec<String>, Refusal> {
        guard::check_update(&self.config, next, Known { signers, settings: &GroupSettings::default() })
    }

    /// Whether a block that all consenters sign is valid, a quorum of them are valid, and a further update passes.
    pub fn works(&self, config: &ChannelConfig) -> Result<(), &'static str> {
        let header = BlockHeader { number: 1, previous_hash: vec![1; 32].into(), data_hash: vec![2; 32].into() };
        let verifier = fabric_channel::BlockVerifier::new(config);
        let signatures = config.consenters().iter().map(|consenter| self.sign_block(consenter, &header));
        // A node whose identity the channel does not accept sends its clients away.
        let counts = |signature: &MetadataSignature| {
            let signer = verifier.verify_signature(&header.der(), &[], signature);
            signer.is_ok_and(|it| it.identity().validity().is_ok())
        };
        let signed = Metadata { value: Bytes::new(), signatures: signatures.filter(counts).collect() };
        let certificates = CertificateVerifier::new(config, Arc::new(ordering_group(config).unwrap()));
        if signed.signatures.len() < bft_quorum(config.consenters().len())
            || !certificates.is_of_quorum(&header, &signed)
        {
            return Err("the next block is not valid");
        }
        self.further_update(config).map(drop).ok_or("no further update passes")
    }

    /// An update of the batch size, and of the timeout, which the administrators of all of `/Channel/Orderer` govern.
    pub fn further_update(&self, config: &ChannelConfig) -> Option<Update> {
        let max_message_count = Some(config.batch_size().max_message_count + 1);
        let timeout = Some(format!("{}ms", config.batch_timeout().as_millis() + 1));
        let edit = BatchEdit { max_message_count, timeout, ..BatchEdit::default() };
        self.update(config, |tree| edit.apply(tree).unwrap())
    }

    pub fn node(&self, consenter: &Consenter) -> &Node {
        self.nodes.iter().find(|node| node.port == consenter.port).unwrap()
    }

    fn sign_block(&self, consenter: &Consenter, header: &BlockHeader) -> MetadataSignature {
        let (node, mut signature) = (&self.node(consenter).signs_as, MetadataSignature::default());
        if consenter.identity.is_some() {
            let named = IdentifierHeader { identifier: consenter.id, nonce: NONCE };
            signature.identifier_header = named.encode_to_vec().into();
        } else {
            signature.signature_header = header_of(node).encode_to_vec().into();
        }
        signature.signature =
            node.sign(&signature_preimage(&[], &SignerHeader::of(&signature), &header.der())).unwrap();
        signature
    }
}

fn header_of(holder: &Holder) -> SignatureHeader {
    SignatureHeader { creator: holder.creator(), nonce: NONCE }
}

const NONCE: Bytes = Bytes::from_static(&[7; 24]);
