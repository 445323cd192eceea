//! A channel with a second application organisation, whose certificates and policies the tests make odd.

use bytes::Bytes;
use fabric_channel::authoring::{SignedUpdate, UpdateDraft};
use fabric_channel::config_transaction::{self, EnvelopeSigner};
use fabric_channel::config_tree::{ConfigTree, Group, PolicyBody, Value};
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck};
use fabric_proto::common::{Capabilities, Capability, SignatureHeader};
use fabric_proto::msp::{FabricMspConfig, MspConfig};
use fabric_proto::{Envelope, canonical};
use integration::crypto_folder::{CryptoFolder, Person};
use integration::material::{self, Cutting, ORDERER_MSP_ID};
use prost::Message as _;

use super::certificates::{Draft, Issued, ODD};
use super::policies::{ADMIN, MEMBER, entry, one, role};
use crate::channels::guard::authorities::Holder;
use crate::channels::guard::edits::{edit_msp, group, make_raft, node_ous};
use crate::channels::guard::model::Kind;
use crate::orderers::CHANNEL;

pub struct Channel {
    pub config: ChannelConfig,
    /// The first root of the odd organisation, and an administrator below it.
    pub root: Issued,
    pub administrator: Issued,
    /// The administrators of the other organisations. That of Org1 may change the odd one, so no update locks it.
    others: [Holder; 2],
    orderer: Holder,
}

/// An edit of the configuration. The other organisations sign it, and then these signers.
pub struct Step {
    pub edit: Box<dyn Fn(&mut ConfigTree) + Send + Sync>,
    pub signers: Vec<Issued>,
}

/// The group of the odd organisation.
pub const ODD_GROUP: [&str; 2] = ["Application", "Odd"];

impl Channel {
    /// One without processes that has the odd organisation. On etcdraft, peers of Fabric 2 may follow it.
    pub fn new(kind: Kind) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let keys = CryptoFolder::at(&folder.path().join("crypto"));
        orderer_node::dev::make_keys(keys.path(), 4).unwrap();
        let profile = material::profile_with(keys.path(), CHANNEL, 7001, &Cutting::default(), &[1, 2, 3, 4]).unwrap();
        let mut channel = Self::of(&keys, &material::genesis_block(&profile).unwrap());
        let mut tree = channel.config.bundle().tree().clone();
        (channel.arrival().edit)(&mut tree);
        if kind == Kind::Raft {
            make_raft(&mut tree);
            let capabilities = Capabilities { capabilities: [("V2_0".to_owned(), Capability {})].into() };
            group(&mut tree, &[]).values.get_mut("Capabilities").unwrap().value = capabilities.encode_to_vec().into();
        }
        channel.store(tree);
        channel
    }

    /// The channel of a genesis block, which lacks the odd organisation so far.
    pub fn of(keys: &CryptoFolder, genesis: &[u8]) -> Self {
        let holder = |(msp, msp_id): Person| Holder::of(&msp, msp_id);
        let root = Draft::authority().self_signed();
        Self {
            config: ChannelConfig::from_block(&prost::Message::decode(genesis).unwrap()).unwrap(),
            administrator: Draft::administrator().signed_by(&root),
            root,
            others: [keys.peer_administrator(), keys.orderer_administrator()].map(holder),
            orderer: Holder::of(&keys.orderer(1).join("msp"), ORDERER_MSP_ID),
        }
    }

    /// Adds the odd organisation.
    pub fn arrival(&self) -> Step {
        let plain = self.plain_organisation();
        Step::new(move |tree| drop(group(tree, &["Application"]).groups.insert("Odd".to_owned(), plain.clone())))
    }

    /// Makes the odd organisation plain again, and then edits it.
    pub fn reset(&self, edit: impl Fn(&mut Group) + Send + Sync + 'static) -> Step {
        let plain = self.plain_organisation();
        Step::new(move |tree| {
            let organisation = group(tree, &ODD_GROUP);
            organisation.clone_from(&plain);
            edit(organisation);
        })
    }

    /// Two updates. The first adds certificates, the policy `Guard` and a policy `name` that `mod_policy` governs. The
    /// second changes `name`, and these sign it.
    pub fn guarded(&self, guard: Guard, signers: Vec<Issued>) -> [Step; 2] {
        let Guard { name, mod_policy, policy, roots } = guard;
        let governed = name.clone();
        let first = self.reset(move |organisation| {
            edit_msp(organisation, |msp| msp.root_certs.extend(roots.iter().cloned()));
            organisation.policies.insert("Guard".to_owned(), entry(policy.clone(), KEEPER));
            organisation.policies.insert(name.clone(), entry(one(role(MEMBER)), &mod_policy));
        });
        let second = Step::new(move |tree| {
            if let Some(entry) = group(tree, &ODD_GROUP).policies.get_mut(&governed) {
                entry.policy = Some(one(role(ADMIN)));
            }
        });
        [first, Step { signers, ..second }]
    }

    fn plain_organisation(&self) -> Group {
        let msp = FabricMspConfig {
            name: ODD.to_owned(),
            root_certs: vec![self.root.pem.clone()],
            fabric_node_ous: Some(node_ous("orderer", &Bytes::new())),
            ..FabricMspConfig::default()
        };
        let value = MspConfig { r#type: 0, config: msp.encode_to_vec().into() }.encode_to_vec().into();
        let policies = [("Readers", MEMBER), ("Writers", MEMBER), ("Admins", ADMIN)];
        Group {
            values: [("MSP".to_owned(), Value { value, mod_policy: KEEPER.to_owned(), ..Value::default() })].into(),
            policies: policies.map(|(name, it)| (name.to_owned(), entry(one(role(it)), KEEPER))).into(),
            mod_policy: KEEPER.to_owned(),
            ..Group::default()
        }
    }

    /// The CONFIG_UPDATE envelope of a step. None if the step changes nothing.
    pub fn envelope(&self, step: &Step) -> Option<Bytes> {
        let mut tree = self.config.bundle().tree().clone();
        (step.edit)(&mut tree);
        let mut update = SignedUpdate::read(&UpdateDraft::new(self.config.bundle(), &tree).ok()?.envelope()).unwrap();
        let others = self.others.iter().map(|it| it as &dyn EnvelopeSigner);
        for signer in others.chain(step.signers.iter().map(|it| it as &dyn EnvelopeSigner)) {
            let header: Bytes = header_of(signer).encode_to_vec().into();
            // The same signer a second time is refused, and adds nothing.
            drop(update.add_signature(header.clone(), signer.sign(&update.preimage(&header)).unwrap()));
        }
        let payload = update.to_payload(&header_of(&self.others[0]), 0);
        Some(canonical::encode(&payload, &self.others[0].sign(&payload).unwrap()))
    }

    /// The verdict of the members on a step that a frontend has passed on unchecked. If they accept, it is in force.
    pub fn order(&mut self, step: &Step) -> Result<(), String> {
        self.order_as(&self.orderer.clone(), step)
    }

    /// The same from a frontend with this identity.
    pub fn order_as(&mut self, frontend: &dyn EnvelopeSigner, step: &Step) -> Result<(), String> {
        let next =
            config_transaction::verify(&self.config, &self.wrap(frontend, step)?).map_err(|why| why.to_string())?;
        self.config = (*next).clone();
        Ok(())
    }

    /// Executes a step that an earlier release has ordered.
    pub fn execute(&mut self, step: &Step) {
        let wrapped = self.wrap(&self.orderer, step).unwrap();
        self.config = (*config_transaction::verify_ordered(&self.config, &wrapped).unwrap()).clone();
    }

    /// Puts a configuration in force as if Fabric's orderers had left it in the chain.
    pub fn store(&mut self, tree: ConfigTree) {
        self.config = ChannelConfig::from_bundle(fabric_channel::Bundle::from_stored(CHANNEL, tree).unwrap()).unwrap();
    }

    fn wrap(&self, frontend: &dyn EnvelopeSigner, step: &Step) -> Result<Envelope, String> {
        let update = Envelope::decode(self.envelope(step).unwrap()).unwrap();
        let change = ConfigChange::evaluate(self.config.bundle(), &update, ExpiryCheck::Skip);
        let wrapped = config_transaction::wrap(&change.map_err(|why| why.to_string())?, frontend, [1; 24], 0);
        Ok(Envelope::decode(wrapped.unwrap()).unwrap())
    }
}

impl Step {
    pub fn new(edit: impl Fn(&mut ConfigTree) + Send + Sync + 'static) -> Self {
        Self { edit: Box::new(edit), signers: Vec::new() }
    }
}

/// See [`Channel::guarded`].
pub struct Guard {
    pub name: String,
    pub mod_policy: String,
    pub policy: PolicyBody,
    pub roots: Vec<Bytes>,
}

impl Guard {
    /// A new name for each, because only its own `mod_policy` may replace a policy.
    pub fn new(policy: PolicyBody) -> Self {
        let name = format!("Spare{}", fastrand::u64(..));
        Self { name, mod_policy: "Guard".to_owned(), policy, roots: Vec::new() }
    }
}

fn header_of(signer: &dyn EnvelopeSigner) -> SignatureHeader {
    SignatureHeader { creator: signer.creator(), nonce: Bytes::from_static(&[7; 24]) }
}

/// The `mod_policy` of the odd organisation's elements.
pub const KEEPER: &str = "/Channel/Application/Org1/Admins";
