//! Sends generated odd updates to real nodes. Real peers must commit each one that is ordered.
//!
//! `ODD_UPDATES` sets their number, and `ODD_SEED` chooses other ones. Keys are new in each run.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_channel::config_tree::{PolicyBody, Value};
use fabric_channel::{ChannelConfig, serialise};
use fabric_proto::common::Status;
use fabric_proto::der;
use fastrand::Rng;
use integration::client::answer;
use integration::fabric::{FabricNetwork, Peer};
use integration::machine::ports::free_ports;
use integration::site::{in_time, wait_until};
use orderer_node::client::{DeliverClient, Seek};

use super::certificates::{Draft, Issued, ODD, UTC_TIME, address, dns, mail, uri};
use super::channel::{Channel, Guard, Step};
use super::oddities::{KEYS, UNUSUAL, USUAL};
use super::policies::{
    ADMIN, combined, content, implicit, nested, number, one, out_of, principal, role, signature_policy, signed_by,
};
use crate::channels::guard::edits::{edit_msp, edit_raft, group};
use crate::fabric::release::{Fabric, Release};
use crate::fabric::stage::Stage;
use crate::orderers::CHANNEL;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: odd-updates"]
async fn real_peers_commit_every_odd_update_that_is_ordered() {
    let (Some(v3), Some(v2_5)) = (Fabric::v3(WHAT), Fabric::v2_5(WHAT)) else { return };
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (count, seed) = (setting("ODD_UPDATES", 2000), setting("ODD_SEED", 0));
    // Both releases follow a channel of type etcdraft, and only v3 one of type BFT.
    run(&v2_5, Some(&v3), count, seed).await;
    run(&v3, None, count / 4, !seed).await;
}

async fn run(fabric: &Fabric, second: Option<&Fabric>, count: u64, seed: u64) {
    let stage = Stage::set_without_blocks(fabric).await;
    let second = second.map(|fabric| {
        let network = stage.orderers.for_fabric();
        let network = FabricNetwork { folder: network.folder.join("second"), ..network };
        Peer::start(&fabric.programs, network, free_ports(3).unwrap()).unwrap()
    });
    if let Some(peer) = &second {
        peer.join(CHANNEL).await.unwrap();
    }
    let channel = Channel::of(&stage.orderers.keys, &stage.orderers.genesis);
    let mut trial = Trial { stage: &stage, channel, ordered: Vec::new(), tally: BTreeMap::new() };
    let peers: Vec<&Peer> = [&stage.peer].into_iter().chain(&second).collect();
    trial.send("the arrival", &trial.channel.arrival(), "").await;

    let mut generator = Generator { rng: Rng::with_seed(seed), release: fabric.release, description: String::new() };
    let (mut sent, mut checked) = (0, 0);
    while sent < count {
        let (kind, steps) = generator.episode(&trial.channel);
        let description = std::mem::take(&mut generator.description);
        for step in &steps {
            let Some(is_ordered) = trial.send(kind, step, &description).await else { continue };
            sent += 1;
            if !is_ordered {
                break;
            }
        }
        if trial.ordered.len() >= checked + BLOCKS_BETWEEN_CHECKS {
            checked = trial.ordered.len();
            trial.check(&peers).await;
        }
    }
    // A peer that has marked a configuration as invalid stops only at the next one.
    let [last, _] = trial.channel.guarded(Guard::new(one(role(ADMIN))), Vec::new());
    assert_eq!(trial.send("the last", &last, "").await, Some(true));
    trial.check(&peers).await;

    println!("{:?}, {sent} updates, [refused, ordered] by kind: {:?}", fabric.release, trial.tally);
    let ordered = trial.ordered.len() as u64;
    assert!(5 * ordered >= sent && 5 * ordered <= 4 * sent + 10, "{ordered} of {sent} are ordered, which tries little");
}

struct Trial<'a> {
    stage: &'a Stage,
    channel: Channel,
    /// A description of each block after the first.
    ordered: Vec<String>,
    /// How many updates of each kind were refused, and how many ordered.
    tally: BTreeMap<&'static str, [u64; 2]>,
}

impl Trial<'_> {
    /// Says whether the step is ordered. None if it changes nothing.
    async fn send(&mut self, kind: &'static str, step: &Step, description: &str) -> Option<bool> {
        let (update, orderers) = (self.channel.envelope(step)?, &self.stage.orderers);
        let endpoint = orderers.endpoint(1);
        let is_ordered = in_time(&format!("{kind} gets a verdict: {description}"), async {
            loop {
                match answer(&endpoint, update.clone()).await.unwrap() {
                    (Status::Success, _) => return true,
                    (Status::BadRequest, _) => return false,
                    _ => tokio::time::sleep(std::time::Duration::from_millis(100)).await,
                }
            }
        })
        .await;
        self.tally.entry(kind).or_default()[usize::from(is_ordered)] += 1;
        if is_ordered {
            self.ordered.push(format!("{kind}: {description}"));
            let (connection, number) = (endpoint.connect().await.unwrap(), self.ordered.len() as u64);
            let mut stream =
                DeliverClient::open(&connection, &orderers.user, Seek::range(number, number)).await.unwrap();
            let block = in_time("the block comes", stream.next()).await.unwrap().unwrap();
            self.channel.config = ChannelConfig::from_block(&block).unwrap();
        }
        Some(is_ordered)
    }

    async fn check(&self, peers: &[&Peer]) {
        for peer in peers {
            let newest = format!("Committed block [{}]", self.ordered.len());
            let has_ended = async || Ok([&newest, "panic"].iter().any(|words| peer.log().contains(words)));
            let waited = wait_until(&newest, has_ended).await;
            let log = peer.log();
            let committed = log.matches("Committed block [").count();
            let cause = log.lines().find(|line| line.contains("panic")).or(log.lines().last()).unwrap_or_default();
            let at = self.ordered.get(committed.saturating_sub(1));
            assert!(
                waited.is_ok() && log.contains(&newest),
                "a peer stops at block {committed}, {at:?}: {cause:.2000}"
            );
        }
    }
}

struct Generator {
    rng: Rng,
    release: Release,
    /// What is odd about the episode so far.
    description: String,
}

impl Generator {
    /// A kind of episode, and its updates. Each needs the ones before it.
    fn episode(&mut self, channel: &Channel) -> (&'static str, Vec<Step>) {
        match self.rng.u8(..20) {
            0..5 => ("certificates", vec![self.certificates(channel)]),
            5..9 => ("signers", self.signers(channel).into()),
            9..13 => ("constraints", self.constraints(channel).into()),
            13..19 => ("policies", self.policies(channel).into()),
            _ => ("options", vec![self.options()]),
        }
    }

    fn certificates(&mut self, channel: &Channel) -> Step {
        let (place, parent) = (self.rng.u8(..6), Draft::authority().self_signed());
        let certificate = match place {
            0 | 1 => self.odd(Draft::authority()).self_signed().pem,
            2 | 3 => self.odd(Draft::authority()).signed_by(&parent).pem,
            4 => self.odd(Draft::administrator()).signed_by(&channel.root).pem,
            _ => {
                let version = self.pick(&[&[][..], &[2, 1, 0], &[2, 1, 1], &[2, 1, 2]]);
                let time = self.pick(&["200101000000Z", "2001010000Z", "200101010000+0100"]);
                parent.revocation_list(version, der::write(UTC_TIME, time.as_bytes()))
            }
        };
        self.description += &format!("in place {place}");
        channel.reset(move |organisation| {
            edit_msp(organisation, |msp| {
                msp.root_certs.push(parent.pem.clone());
                msp.tls_root_certs.push(parent.pem.clone());
                let lists = [
                    &mut msp.root_certs,
                    &mut msp.tls_root_certs,
                    &mut msp.intermediate_certs,
                    &mut msp.tls_intermediate_certs,
                    &mut msp.admins,
                    &mut msp.revocation_list,
                ];
                lists.into_iter().nth(place.into()).unwrap().push(certificate.clone());
            });
        })
    }

    /// The only administrator who signs is odd, or its root is.
    fn signers(&mut self, channel: &Channel) -> [Step; 2] {
        let root = if self.rng.u8(..4) == 0 { self.odd(Draft::authority()) } else { Draft::authority() }.self_signed();
        let signer = self.odd(Draft::administrator()).signed_by(&root);
        channel.guarded(Guard { roots: vec![root.pem], ..Guard::new(one(role(ADMIN))) }, vec![signer])
    }

    /// One policy passes only if the signer meets the constraints of its root, and the other only if it does not.
    fn constraints(&mut self, channel: &Channel) -> [Step; 2] {
        let kind = self.rng.usize(..NAMES.len());
        let (write, constraints, names) = NAMES[kind];
        let mut some =
            |all: &[&'static str], count| (0..self.rng.usize(count)).map(|_| write(self.pick(all))).collect::<Vec<_>>();
        let (permitted, excluded, names) = (some(constraints, 0..3), some(constraints, 1..3), some(names, 1..2));
        let root = Draft::authority().with(|draft| draft.constrain(&permitted, &excluded)).self_signed();
        let signer = Draft::administrator().with(|draft| draft.name_also(&names)).signed_by(&root);
        let (policy, signers) = match self.rng.bool() {
            true => (one(role(ADMIN)), vec![signer]),
            // The first rule takes both signers if both are valid, and leaves none for the second.
            false => {
                let rule = out_of(2, &[out_of(0, &[out_of(2, &[signed_by(0), signed_by(0)])]), signed_by(0)]);
                (signature_policy(&rule, &[role(ADMIN)]), vec![signer, channel.administrator.clone()])
            }
        };
        channel.guarded(Guard { roots: vec![root.pem], ..Guard::new(policy) }, signers)
    }

    fn policies(&mut self, channel: &Channel) -> [Step; 2] {
        let second = Draft::administrator().signed_by(&channel.root);
        let policy = self.policy(&second);
        let mod_policy = match self.rng.u8(..6) {
            0 => self.pick(&[
                "/ChannelXReaders",
                "/Channel/Readers",
                "/Channel",
                "/Channel/Application/Odd/Guard",
                "/A/B",
            ]),
            _ => "Guard",
        };
        let signers = [channel.administrator.clone(), second].into_iter().take(self.rng.usize(1..3)).collect();
        channel.guarded(Guard { mod_policy: mod_policy.to_owned(), ..Guard::new(policy) }, signers)
    }

    fn policy(&mut self, signer: &Issued) -> PolicyBody {
        if self.rng.u8(..6) == 0 {
            let sub_policy = self.pick(&["Admins", "Nothing", "", "A/B", "/Channel/Application/OddXAdmins"]);
            return implicit(self.pick(&[0, 1, 2, 3, -1]), sub_policy);
        }
        let principals = [self.principal(signer), self.principal(signer)];
        let mut policy = signature_policy(&self.rule(2), &principals);
        if self.rng.u8(..12) == 0 {
            let field = self.pick(&[1, 4]);
            policy.value = [policy.value.to_vec(), number(field, self.pick(&[0, 1]))].concat().into();
        }
        policy
    }

    fn rule(&mut self, depth_left: u8) -> Vec<u8> {
        if depth_left == 0 || self.rng.u8(..3) == 0 {
            return signed_by(self.rng.i32(0..2));
        }
        let rules: Vec<_> = (0..self.rng.u8(..4)).map(|_| self.rule(depth_left - 1)).collect();
        out_of(self.pick(&[1, 1, 1, 1, 1, 1, 1, 0, 0, 2, 2, 2, -1, i32::MIN, 9]), &rules)
    }

    fn principal(&mut self, signer: &Issued) -> Vec<u8> {
        match self.rng.u8(..12) {
            0 => nested(role(ADMIN), self.pick(&[1, 7, 8, 9, 70])),
            1 => combined(&vec![role(ADMIN); self.pick(&[0, 2, 1024, 1025])]),
            2 => principal(2, &serialise(ODD, &signer.pem)),
            3 => principal(self.pick(&[1, 2, 3, 3, 5]), &number(1, self.pick(&[0, 1, 2]))),
            4 => role(self.pick(&[2, 3, 4, 5, -1])),
            _ => role(self.rng.i32(0..2)),
        }
    }

    fn options(&mut self) -> Step {
        if self.release == Release::V3 || self.rng.bool() {
            let value: Bytes = self.pick(&["", "a:1", "no port", "a:0", "a b:1"]).as_bytes().into();
            let value = if value.is_empty() { value } else { content(1, &value).into() };
            let brokers = Value { value, mod_policy: "Admins".to_owned(), ..Value::default() };
            return Step::new(move |tree| {
                let values = &mut group(tree, &["Orderer"]).values;
                if values.remove("KafkaBrokers").is_none() {
                    values.insert("KafkaBrokers".to_owned(), brokers.clone());
                }
            });
        }
        let tick = self.pick(&["1ns", "1.5s", "-1s", "0s", "+2s", "2562047h", "1"]);
        let (election, blocks) = (self.pick(&[1, 10, u32::MAX]), self.pick(&[0, 5, 7, u32::MAX]));
        Step::new(move |tree| {
            edit_raft(group(tree, &["Orderer"]), |raft| {
                let options = raft.options.as_mut().unwrap();
                tick.clone_into(&mut options.tick_interval);
                (options.election_tick, options.max_inflight_blocks) = (election, blocks);
            });
        })
    }

    /// Applies one or two oddities, or flips a bit of what is signed.
    fn odd(&mut self, mut draft: Draft) -> Draft {
        for _ in 0..self.rng.u8(1..3) {
            let all = match self.rng.u8(..10) {
                0..4 => USUAL,
                4..7 => UNUSUAL,
                7 => KEYS,
                _ => {
                    draft.damage = Some((self.rng.usize(..1 << 16), 1 << self.rng.u8(..8)));
                    self.description += &format!("damage {:?}, ", draft.damage);
                    continue;
                }
            };
            let (name, change) = all[self.rng.usize(..all.len())];
            self.description += &format!("{name}, ");
            change(&mut draft);
        }
        draft
    }

    fn pick<T: Copy + std::fmt::Debug>(&mut self, all: &[T]) -> T {
        let picked = all[self.rng.usize(..all.len())];
        self.description += &format!("{picked:?}, ");
        picked
    }
}

/// How a kind of name is written, constraints of that kind, and names that lie near them.
type Names = (fn(&str) -> Vec<u8>, &'static [&'static str], &'static [&'static str]);

const NAMES: [Names; 4] = [
    (
        dns,
        &[
            "example.com",
            ".example.com",
            "a.example.com",
            "A.Example.COM",
            ".a.example.com",
            "a-b.example.com",
            "com",
            "",
        ],
        &[
            "example.com",
            "a.example.com",
            "b.a.example.com",
            "*.example.com",
            "a-b.example.com",
            "badexample.com",
            "a.org",
        ],
    ),
    (
        mail,
        &["example.com", ".example.com", "a@example.com", "a@Example.com", "b.example.com", "a@b@example.com"],
        &[
            "a@example.com",
            "A@example.com",
            "a@EXAMPLE.com",
            "a@b.example.com",
            "a@b@example.com",
            "a@example.org",
            "a",
        ],
    ),
    (
        uri,
        &["example.com", ".example.com", "a.example.com", "Example.Com", "org"],
        &["a://example.com", "a://A.example.com:1/b", "a://example.org/", "a://192.0.2.1", "urn:a", "a://example.com:"],
    ),
    (
        address,
        &[
            "192.0.2.0/24",
            "198.51.100.0/24",
            "198.51.100.200/24",
            "198.51.0.0/16",
            "0.0.0.0/0",
            "::/0",
            "2001:db8::/32",
        ],
        &["192.0.2.1", "198.51.100.7", "198.51.7.7", "203.0.113.7", "::ffff:198.51.100.7", "2001:db8::1", "::1"],
    ),
];

const BLOCKS_BETWEEN_CHECKS: usize = 25;
const WHAT: &str = "odd updates before real peers";
