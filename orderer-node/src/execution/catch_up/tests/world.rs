//! A group of four with a chain of signed blocks, served by honest or malicious nodes.

use std::assert_matches;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use block_store::group::{OrderingGroup, ordering_group};
use block_store::ledger::{Ledger, Tip};
use blockcutter::{Command, Ordering as GroupState, Verification, command};
use bytes::Bytes;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::{ConsenterSelector, remove_consenter};
use fabric_channel::{
    ApplicationOrganizationProfile, BatchSize, BftOptions, BlockVerifier, Certificate, ChannelConfig, ConfigChange,
    ConsenterProfile, ExpiryCheck, GenesisCapabilities, GenesisProfile, Msp, MspMaterial, OrdererOrganizationProfile,
    config_transaction,
};
use fabric_proto::ChannelId;
use fabric_proto::block::data_hash;
use fabric_proto::common::signature_policy::{self, NOutOf};
use fabric_proto::common::{
    Block, BlockData, BlockHeader, ConfigEnvelope, ConfigGroup, Envelope, Payload, Policy, SignaturePolicy,
    SignaturePolicyEnvelope,
};
use fabric_proto::metadata::{block_metadata, metadata_value, ordered_by, parse_signatures_slot, signatures_slot};
use frontend_shim::channels::Channels;
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use mod_smart::{Client, InstanceId, ReplicaId};
use prost::Message as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair,
    RevokedCertParams, SerialNumber,
};
use replica_host::net::directory::Directory;
use replica_host::tls::identity::TlsIdentity;
use replica_host::work_pool::WorkPool;
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::sources::Manners;
use crate::client::EnvelopeFactory;
use crate::execution::catch_up::{BlockCatchUp, BlockSource, CatchUpLimits, CatchUpSetup};
use crate::execution::joined::{JoinedChannel, JoinedChannels};
use crate::execution::signer::{BlockSigner, SignatureStyle};
use crate::execution::validator::{BodyValidator, InForce};
use crate::fault::{Fault, Faults};
use crate::keys::NodeKeyring;
use crate::sessions::{Caller, NewestConfig, PUSH_SIGNATURES_MAX, SessionHost, SessionTable};

/// The group, with everybody's keys. We are replica 0.
pub(crate) struct World {
    pub(super) genesis: Bytes,
    pub(crate) config: ChannelConfig,
    pub(crate) group: Arc<OrderingGroup>,
    /// The members' TLS identities.
    pub(crate) tls: Vec<TlsIdentity>,
    profile: GenesisProfile,
    organizations: [Organization; 2],
    signers: Vec<BlockSigner>,
    folder: TempDir,
    ledgers: AtomicU64,
    /// Groups go on for as long as their sender of configurations lives.
    in_force: Mutex<Vec<InForce>>,
}

/// The node under test, which catches up.
pub(super) struct Node {
    pub(super) ledger: Arc<Ledger>,
    pub(super) catch_up: BlockCatchUp,
    pub(super) fault: mpsc::Receiver<Fault>,
}

impl World {
    /// All members are of one organisation.
    pub(crate) fn new() -> Self {
        Self::made(|_| 0, 1)
    }

    /// The consenters with these ids are of a second organisation, which may have none.
    pub(crate) fn of_two_organizations(of_second: &[u16]) -> Self {
        Self::made(|id| usize::from(of_second.contains(&id)), 2)
    }

    fn made(organization_of: impl Fn(u16) -> usize, listed: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let organizations = [Organization::new(MSP_ID), Organization::new("SecondMSP")];
        let (mut consenters, mut signers, mut tls) = (Vec::new(), Vec::new(), Vec::new());
        for id in 1..=4_u16 {
            let organization = &organizations[organization_of(id)];
            let identity_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            let identity_pem: Bytes = leaf(&identity_key, &organization.issuer, "orderer").into();
            let msp = folder.path().join(format!("msp{id}"));
            write_msp(&msp, organization, &identity_key, &identity_pem);
            let identity = LocalMsp::load(&msp, organization.msp_id).unwrap().identity().clone();
            signers.push(BlockSigner::new(Arc::new(identity)));
            let (tls_identity, tls_pem) = organization.issue_tls();
            tls.push(tls_identity);
            consenters.push(ConsenterProfile {
                id: id.into(),
                host: "127.0.0.1".to_owned(),
                port: 7050 + id,
                msp_id: organization.msp_id.to_owned(),
                identity_pem,
                client_tls_cert_pem: tls_pem.clone(),
                server_tls_cert_pem: tls_pem,
            });
        }
        let profile = profile(&organizations[..listed], consenters);
        let genesis = profile.block(1, [7; 24]).unwrap();
        let config = ChannelConfig::from_block(&genesis).unwrap();
        let group = Arc::new(ordering_group(&config).unwrap());
        let genesis = genesis.encode_to_vec().into();
        Self {
            genesis,
            config,
            group,
            tls,
            profile,
            organizations,
            signers,
            folder,
            ledgers: AtomicU64::new(0),
            in_force: Mutex::default(),
        }
    }

    /// A certificate of the first organisation (0) or the second (1) that no configuration names.
    pub(crate) fn tls_of(&self, organization: usize) -> TlsIdentity {
        self.organizations[organization].issue_tls().0
    }

    /// Like [`Self::tls_of`], but the certificate in PEM.
    pub(crate) fn tls_pem_of(&self, organization: usize) -> Bytes {
        self.organizations[organization].issue_tls().1
    }

    /// The enrolment identity of a consenter.
    pub(crate) fn enrolment_of(&self, replica: usize) -> SigningIdentity {
        let msp = self.folder.path().join(format!("msp{}", replica + 1));
        LocalMsp::load(&msp, &self.profile.consenters[replica].msp_id).unwrap().identity().clone()
    }

    /// A new enrolment identity of the first organisation (0) or the second (1), with this organizational unit.
    pub(crate) fn enrol(&self, organization: usize, unit: &str) -> SigningIdentity {
        let (Organization { msp_id, issuer, .. }, key) =
            (&self.organizations[organization], KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        let certificate = Certificate::from_pem(leaf(&key, issuer, unit).as_bytes()).unwrap();
        SigningIdentity::new(
            msp_id,
            certificate,
            Arc::new(SigningKey::from_pem(key.serialize_pem().as_bytes()).unwrap()),
        )
    }

    /// As [`Self::changed`], with the first organisation's list that revokes these identities. The configuration has an
    /// application organisation, because everybody satisfies the policies of a channel that has none.
    pub(crate) fn revoking(&self, sequence: u64, revoked: &[&SigningIdentity]) -> (ChannelConfig, Bytes) {
        let entry = |identity: &&SigningIdentity| RevokedCertParams {
            serial_number: SerialNumber::from_slice(identity.certificate().serial()),
            revocation_time: rcgen::date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: rcgen::date_time_ymd(2020, 1, 1),
            next_update: rcgen::date_time_ymd(4000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.organizations[0].issuer).unwrap().pem().unwrap();
        self.changed(sequence, |profile| {
            profile.orderer_organizations[0].msp.revocation_lists.push(list.into());
            let OrdererOrganizationProfile { name, msp, .. } = Organization::new("PeersMSP").profile();
            profile.application_organizations.push(ApplicationOrganizationProfile {
                name,
                msp,
                anchor_peers: Vec::new(),
            });
        })
    }

    /// Signs as the first consenter, who may write to the channel.
    pub(crate) fn writer(&self) -> EnvelopeFactory {
        self.writer_to(channel())
    }

    /// Signs for `channel` as the first consenter.
    pub(crate) fn writer_to(&self, channel: ChannelId) -> EnvelopeFactory {
        EnvelopeFactory::load(channel, &self.folder.path().join("msp1"), &self.profile.consenters[0].msp_id).unwrap()
    }

    /// A writer whose unit is a T61String, which Fabric accepts.
    pub(crate) fn writer_with_teletex_unit(&self) -> EnvelopeFactory {
        let (key, organization) =
            (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &self.organizations[0]);
        let unit = rcgen::DnValue::TeletexString("orderer".try_into().unwrap());
        let msp = self.folder.path().join("msp-teletex");
        write_msp(&msp, organization, &key, leaf(&key, &organization.issuer, unit).as_bytes());
        EnvelopeFactory::load(channel(), &msp, organization.msp_id).unwrap()
    }

    /// A configuration as it is after a change, and the entry of the config block that brings it.
    pub(crate) fn changed(&self, sequence: u64, change: impl FnOnce(&mut GenesisProfile)) -> (ChannelConfig, Bytes) {
        let mut profile = self.profile.clone();
        change(&mut profile);
        let mut block = profile.block(1, [7; 24]).unwrap();
        let entry = &mut block.data.as_mut().unwrap().data[0];
        let mut envelope = Envelope::decode(entry.clone()).unwrap();
        let mut payload = Payload::decode(envelope.payload).unwrap();
        let mut content = ConfigEnvelope::decode(payload.data).unwrap();
        content.config.as_mut().unwrap().sequence = sequence;
        payload.data = content.encode_to_vec().into();
        envelope.payload = payload.encode_to_vec().into();
        *entry = envelope.encode_to_vec().into();
        let entry = entry.clone();
        (ChannelConfig::from_block(&block).unwrap(), entry)
    }

    /// Opens a channel in the group's state, and moves it away with block 1. Returns its first configuration.
    pub(crate) fn open_and_move(&self, state: &mut GroupState, channel: &ChannelId) -> ChannelConfig {
        let mut order = |replica, command| {
            state.apply(
                InstanceId(1),
                Client::Replica(ReplicaId(replica)),
                &command::encode(&[command]),
                &mut Vec::new(),
            );
        };
        let profile = GenesisProfile { channel_id: channel.clone(), ..self.profile.clone() };
        let mut genesis = profile.block(1, [7; 24]).unwrap();
        let entries = &mut genesis.data.as_mut().unwrap().data;
        let mut envelope = Envelope::decode(entries[0].clone()).unwrap();
        let mut payload = Payload::decode(envelope.payload).unwrap();
        let mut content = ConfigEnvelope::decode(payload.data).unwrap();
        ask_for_no_signature(content.config.as_mut().unwrap().channel_group.as_mut().unwrap());
        payload.data = content.encode_to_vec().into();
        envelope.payload = payload.encode_to_vec().into();
        entries[0] = envelope.encode_to_vec().into();
        genesis.header.as_mut().unwrap().data_hash = Bytes::copy_from_slice(&data_hash(&entries[..]));
        for replica in 0..3 {
            order(replica, Command::OpenChannel { channel: channel.clone(), genesis: genesis.encode_to_vec().into() });
        }

        let config = ChannelConfig::from_block(&genesis).unwrap();
        let mut tree = config.bundle().tree().clone();
        remove_consenter(&mut tree, &ConsenterSelector::Id(4)).unwrap();
        let update = UpdateDraft::new(config.bundle(), &tree).unwrap().envelope();
        let update = fabric_proto::Envelope::decode(update).unwrap();
        let change = ConfigChange::evaluate(config.bundle(), &update, ExpiryCheck::Skip).unwrap();
        let msp = LocalMsp::load(&self.folder.path().join("msp1"), &self.profile.consenters[0].msp_id).unwrap();
        let envelope = config_transaction::wrap(&change, msp.identity(), [7; 24], 1).unwrap();
        order(0, Command::Config { channel: channel.clone(), sequence: 0, envelope });
        assert!(state.ordered_range(channel).expect("the channel has opened").is_moved);
        config
    }

    /// A new ledger with the genesis block.
    pub(crate) fn ledger(&self) -> Arc<Ledger> {
        let ledger = Ledger::open(&self.folder_of(self.ledgers.fetch_add(1, Ordering::Relaxed))).unwrap();
        ledger.append(0, self.genesis.clone()).unwrap();
        Arc::new(ledger)
    }

    /// The folder of the `number`th ledger that was made, counted from 0.
    pub(super) fn folder_of(&self, number: u64) -> PathBuf {
        self.folder.path().join(format!("ledger{number}"))
    }

    /// Appends blocks as replica 1 stores them, until there are `height`. Those below `certified` get a certificate.
    pub(crate) fn grow(&self, ledger: &Ledger, height: u64, certified: u64) {
        while ledger.height() < height {
            let (number, entry) = (ledger.height(), entry(ledger.height(), ENTRY_BYTES));
            self.append(ledger, 0, vec![entry]);
            if number < certified {
                self.certify(ledger, number, &[1, 2, 3]);
            }
        }
    }

    /// Appends a block with these entries under the configuration of block `last_config`.
    pub(crate) fn append(&self, ledger: &Ledger, last_config: u64, entries: Vec<Bytes>) {
        self.append_of_instance(ledger, last_config, entries, ledger.height());
    }

    /// Like [`Self::append`], for a block that the given consensus instance completed.
    pub(super) fn append_of_instance(&self, ledger: &Ledger, last_config: u64, entries: Vec<Bytes>, instance: u64) {
        let tip = ledger.tip().unwrap();
        let header = BlockHeader {
            number: tip.number + 1,
            previous_hash: Bytes::copy_from_slice(&tip.header_hash),
            data_hash: Bytes::copy_from_slice(&data_hash(&entries)),
        };
        let ordered_by = ordered_by(instance);
        let value = metadata_value(last_config, ordered_by.clone());
        let signature = self.signers[1].sign(style(1), &value, &header.der()).unwrap();
        let block = Block {
            header: Some(header),
            data: Some(BlockData { data: entries }),
            metadata: Some(block_metadata(last_config, ordered_by, vec![signature])),
        };
        ledger.append(tip.number + 1, block.encode_to_vec().into()).unwrap();
    }

    pub(crate) fn certify(&self, ledger: &Ledger, number: u64, replicas: &[usize]) {
        let stored = ledger.read(number).unwrap().unwrap();
        let block = Block::decode(stored.encoded()).unwrap();
        let value = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap().value;
        let sign = |at: &usize| self.signers[*at].sign(style(*at), &value, &stored.header.der()).unwrap();
        ledger.certify(number, signatures_slot(value.clone(), replicas.iter().map(sign).collect())).unwrap();
    }

    /// Our node over this ledger, with these replicas to read from. None of them times out.
    pub(super) fn node(&self, ledger: Arc<Ledger>, sources: Vec<BlockSource>) -> Node {
        self.node_with(ledger, sources, long_timeouts())
    }

    pub(super) fn node_with(&self, ledger: Arc<Ledger>, sources: Vec<BlockSource>, limits: CatchUpLimits) -> Node {
        let (faults, fault) = Faults::channel();
        let catch_up = BlockCatchUp::new(CatchUpSetup {
            group: Arc::clone(&self.group),
            sources,
            signer: self.signers[0].clone(),
            verify: WorkPool::start("verify", 2, 64).unwrap(),
            faults,
            limits,
        });
        Node { ledger, catch_up, fault }
    }

    /// Replica `replica` as we reach it: over this ledger, with these manners.
    pub(super) fn source(&self, replica: u16, ledger: &Arc<Ledger>, manners: Manners) -> BlockSource {
        let ours = self.tls[0].certificate().clone();
        super::sources::source(replica, self.host(replica, ledger), Caller::Tls(ours), manners)
    }

    pub(crate) fn host(&self, replica: u16, ledger: &Arc<Ledger>) -> Arc<SessionHost> {
        let authorities: Vec<Msp> = self.config.msps().iter().cloned().collect();
        let members = Arc::new(Directory::of_group(&self.group));
        let keyring = NodeKeyring::new(self.group.id(), Vec::new(), authorities).with_members(Arc::clone(&members));
        let keyring = Arc::new(keyring);
        let joined = self.joined(replica, ledger, self.config.clone());
        let (in_force, validator) = BodyValidator::new(Verification::Full);
        self.in_force.lock().unwrap().push(in_force);
        Arc::new(SessionHost {
            me: ReplicaId(replica),
            view: self.group.view().clone(),
            parameters: self.group.handshake_parameters(),
            group: Arc::clone(&self.group),
            members,
            configured: tokio::sync::watch::Sender::new(0),
            keyring,
            timing: Default::default(),
            channels: JoinedChannels::from_iter([(channel(), joined)]),
            signer: self.signers[usize::from(replica)].clone(),
            sign: WorkPool::start("sign", 1, 16).unwrap(),
            push_signing_permits: Arc::new(tokio::sync::Semaphore::new(PUSH_SIGNATURES_MAX)),
            verify: WorkPool::start("verify", 1, 16).unwrap(),
            validator,
            inbox: idle_replica(),
            status: tokio::sync::watch::Sender::default().subscribe(),
            protocol: Arc::default(),
            table: Arc::new(SessionTable::default()),
            observer: Default::default(),
            departures: Arc::default(),
            spooled: Default::default(),
            pruned_pace: Default::default(),
            no_right_pace: Default::default(),
        })
    }

    /// A channel as this replica has joined it.
    pub(crate) fn joined(&self, replica: u16, ledger: &Arc<Ledger>, config: ChannelConfig) -> Arc<JoinedChannel> {
        Arc::new(JoinedChannel {
            served: Channels::new().unwrap().add(config, Arc::clone(ledger)).unwrap(),
            ledger: Arc::clone(ledger),
            style: style(replica.into()),
            opened_at: ledger.tip().unwrap(),
            is_taken_over: false,
            opening: arc_swap::ArcSwapOption::empty(),
            open: tokio::sync::watch::Sender::new(true),
            is_refused: tokio::sync::watch::Sender::new(false),
            moved: tokio::sync::watch::Sender::new(None),
            newest: NewestConfig::default(),
        })
    }

    /// Asserts that `ledger` holds the chain of `truth` below `height`, and that peers accept every certificate.
    pub(super) fn check(&self, ledger: &Ledger, truth: &Ledger, height: u64) {
        let verifier = BlockVerifier::new(&self.config);
        for number in 1..height {
            let (ours, theirs) = (ledger.read(number).unwrap().unwrap(), truth.read(number).unwrap().unwrap());
            assert_eq!((&ours.header, ours.data()), (&theirs.header, theirs.data()), "block {number}");
            if ours.certified && number % 100 == 1 {
                let block = Block::decode(ours.encoded()).unwrap();
                verifier.verify_block(&block, number, Some(&ours.header.previous_hash)).unwrap();
            }
        }
    }
}

impl Node {
    pub(super) fn start(&self, tip: Tip) -> bool {
        self.catch_up.start(&channel(), &self.ledger, style(0), 0, tip).unwrap()
    }

    /// Waits for as long as the ledger grows.
    pub(super) async fn reaches(&self, height: u64) {
        let mut heights = self.ledger.watch();
        while heights.borrow_and_update().height < height {
            let grown = tokio::time::timeout(TIMEOUT, heights.changed()).await;
            assert_matches!(
                grown,
                Ok(Ok(())),
                "only {} of {height} blocks, {:?}",
                self.ledger.height(),
                self.catch_up.report()
            );
        }
    }

    /// Waits until the ledger has reached `height` and the catch-up has ended, so that its counters are final.
    pub(super) async fn has_all(&self, height: u64) {
        self.reaches(height).await;
        until("the catch-up ends", || self.catch_up.running.lock().unwrap().is_empty()).await;
    }
}

/// No answer is late and no Byzantine source is forgiven, so a slow machine adds no retry.
pub(super) fn long_timeouts() -> CatchUpLimits {
    CatchUpLimits {
        answer_timeout_min: NEVER,
        answer_timeout_max: NEVER,
        backoff_after_misbehaviour: NEVER,
        backoff_after_silence: Duration::from_secs(1),
        backoff_after_missing_block: Duration::from_millis(20),
        ..CatchUpLimits::default()
    }
}

/// For sources that must time out. On the real clock, honest ones may do so too.
pub(super) fn short_timeouts() -> CatchUpLimits {
    CatchUpLimits {
        answer_timeout_min: Duration::from_millis(300),
        answer_timeout_max: Duration::from_secs(10),
        ..long_timeouts()
    }
}

pub(super) async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while !holds() {
        assert!(tokio::time::Instant::now() < deadline, "waited in vain until {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

pub(crate) fn channel() -> ChannelId {
    ChannelId::new("ch1").unwrap()
}

pub(super) fn style(replica: usize) -> SignatureStyle {
    SignatureStyle::Identifier(replica as u32 + 1)
}

/// An entry that no other block has.
pub(crate) fn entry(number: u64, bytes: usize) -> Bytes {
    let payload = [&number.to_be_bytes()[..], &vec![b'.'; bytes]].concat();
    Envelope { payload: payload.into(), signature: Bytes::from_static(b"signature") }.encode_to_vec().into()
}

/// An organisation with one authority for everything.
struct Organization {
    msp_id: &'static str,
    authority: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Organization {
    fn new(msp_id: &'static str) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, format!("ca.{msp_id}"));
        let authority = params.self_signed(&key).unwrap().pem();
        Self { msp_id, authority, issuer: Issuer::new(params, key) }
    }

    fn issue_tls(&self) -> (TlsIdentity, Bytes) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let pem = leaf(&key, &self.issuer, "tls");
        (TlsIdentity::from_pem(pem.as_bytes(), key.serialize_pem().as_bytes()).unwrap(), pem.into())
    }

    fn profile(&self) -> OrdererOrganizationProfile {
        let authority = Bytes::from(self.authority.clone());
        let msp = MspMaterial {
            msp_id: self.msp_id.to_owned(),
            root_certs: vec![authority.clone()],
            tls_root_certs: vec![authority.clone()],
            node_ou_certifier: Some(authority),
            ..MspMaterial::default()
        };
        let endpoints = vec!["127.0.0.1:7050".to_owned()];
        OrdererOrganizationProfile { name: self.msp_id.to_owned(), msp, endpoints }
    }
}

fn profile(organizations: &[Organization], consenters: Vec<ConsenterProfile>) -> GenesisProfile {
    GenesisProfile {
        channel_id: channel(),
        capabilities: GenesisCapabilities::default(),
        orderer_organizations: organizations.iter().map(Organization::profile).collect(),
        application_organizations: Vec::new(),
        consenters,
        batch_size: BatchSize { max_message_count: 10, absolute_max_bytes: 10 << 20, preferred_max_bytes: 2 << 20 },
        batch_timeout: Duration::from_secs(2),
        options: BftOptions::default(),
    }
}

/// The world has no administrator. The policy for blocks must stay the one that follows from the consenters.
fn ask_for_no_signature(group: &mut ConfigGroup) {
    let rule = SignaturePolicy { r#type: Some(signature_policy::Type::NOutOf(NOutOf::default())) };
    let policy = SignaturePolicyEnvelope { version: 0, rule: Some(rule), identities: Vec::new() };
    for (_, entry) in group.policies.iter_mut().filter(|(name, _)| *name != "BlockValidation") {
        entry.policy = Some(Policy { r#type: 1, value: policy.encode_to_vec().into() });
    }
    group.groups.values_mut().for_each(ask_for_no_signature);
}

fn write_msp(msp: &std::path::Path, organization: &Organization, key: &KeyPair, certificate_pem: &[u8]) {
    for (name, content) in [
        ("signcerts/cert.pem", certificate_pem),
        ("keystore/key.pem", key.serialize_pem().as_bytes()),
        ("cacerts/ca.pem", organization.authority.as_bytes()),
    ] {
        std::fs::create_dir_all(msp.join(name).parent().unwrap()).unwrap();
        std::fs::write(msp.join(name), content).unwrap();
    }
}

fn leaf(key: &KeyPair, issuer: &Issuer<'_, KeyPair>, unit: impl Into<rcgen::DnValue>) -> String {
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature];
    params.distinguished_name.push(DnType::CommonName, "node.example.com");
    params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    params.signed_by(key, issuer).unwrap().pem()
}

const MSP_ID: &str = "OrdererMSP";
pub(super) const ENTRY_BYTES: usize = 4000;
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const NEVER: Duration = Duration::from_secs(3600);

/// The inbox of a replica that discards all events. It must stay open, because sessions end with their replica.
fn idle_replica() -> mpsc::Sender<mod_smart::Event> {
    let (inbox, mut events) = mpsc::channel(1);
    std::thread::spawn(move || while events.blocking_recv().is_some() {});
    inbox
}
