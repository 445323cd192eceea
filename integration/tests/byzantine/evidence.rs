//! The files of evidence that nodes write, and what `channel verify` makes of genuine and of false ones.

use std::fs;
use std::path::{Path, PathBuf};

use block_store::evidence::Evidence;
use block_store::group::{OrderingGroup, ordering_group_after};
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use frontend_shim::identity::local_msp::LocalMsp;
use integration::administration::channel;
use integration::material::{self, Cutting, ORDERER_MSP_ID};
use integration::network::{CHANNEL, Network};
use integration::site::{NodeId, wait_until};
use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::{Digest, Epoch, InstanceId, Message, ReplicaId};
use prost::Message as _;
use replica_host::double_vote::{Ballot, DOUBLE_VOTES_MAX, DoubleVote};
use replica_host::keys::{VoteBinding, VoteKey};
use replica_host::settings::{GroupSettings, WrittenSettings};

/// The Byzantine node votes twice in every instance. A node keeps the first few, names them in its log, and the tool
/// confirms each.
pub async fn convicts_only_the_byzantine_node(network: &Network, id: NodeId) {
    let kept = || network.log(id).matches("the evidence is kept").count();
    wait_until(&format!("node {id} keeps evidence"), async || Ok(kept() >= DOUBLE_VOTES_MAX)).await.unwrap();
    let folder = fs::read_dir(network.file(id, "data/evidence")).unwrap();
    let files: Vec<PathBuf> = folder.map(|entry| entry.unwrap().path()).collect();
    assert_eq!(files.len(), DOUBLE_VOTES_MAX, "{files:?}");
    for file in files {
        assert!(network.log(id).contains(file.to_str().unwrap()), "{file:?}");
        let report = verify(&fs::read(file).unwrap(), network.genesis()).unwrap();
        assert!(report.contains(&format!("voted twice    consenter 4 at {}", network.address(4))), "{report}");
    }
}

#[test]
fn the_tool_convicts_by_a_double_vote_and_by_nothing_else() {
    let genesis = material::genesis(CHANNEL, 7050, &Cutting::default()).unwrap();
    let config = ChannelConfig::from_block(&Block::decode(genesis.clone()).unwrap()).unwrap();
    let plain = GroupSettings::default();
    let wide = GroupSettings::try_from(WrittenSettings { window: Some(4), ..WrittenSettings::default() }).unwrap();
    let [first, returned, other] =
        [(0, &plain), (2, &plain), (0, &wide)].map(|(moves, it)| ordering_group_after(&config, moves, it).unwrap());
    let msp = LocalMsp::load(&material::orderer(2).join("msp"), ORDERER_MSP_ID).unwrap();
    let (pinned, me) = (msp.identity().key(), ReplicaId(1));
    let key = VoteKey::derive(pinned);
    let vote = |group: &OrderingGroup, epoch: u64, digest: u8| {
        let (instance, epoch, digest) = (InstanceId(9), Epoch(epoch), Digest([digest; 32]));
        let signed = Vote { kind: VoteKind::Accept, instance, epoch, digest }.sign(group.id(), me, &key);
        Ballot::of(&Message::Vote(signed)).unwrap()
    };
    let file = |group: &OrderingGroup, replica: ReplicaId, ballots: [Ballot; 2]| {
        let binding = VoteBinding::sign(group.id(), replica, &key, pinned);
        Evidence::new(group, DoubleVote { binding, ballots }).encode()
    };
    for group in [&first, &returned, &other] {
        let report = verify(&file(group, me, [vote(group, 0, 1), vote(group, 0, 2)]), &genesis).unwrap();
        assert!(report.contains("consenter 2 at ") && report.contains("ACCEPT of instance 9 in regency 0"), "{report}");
    }

    let (one, two) = (vote(&first, 0, 1), vote(&first, 0, 2));
    let genuine = file(&first, me, [one, two]);
    for (false_file, why) in [
        (file(&first, me, [one, one]), "both are for the same digest"),
        (file(&first, me, [one, vote(&first, 1, 2)]), "the other the ACCEPT of instance 9 in regency 1"),
        (file(&first, me, [one, vote(&returned, 0, 2)]), "vote 2 is not signed"),
        (file(&first, me, [vote(&other, 0, 2), one]), "vote 1 is not signed"),
        (file(&first, ReplicaId(0), [one, two]), "is not signed by the key that the channel configuration names"),
        (file(&first, ReplicaId(4), [one, two]), "which the group does not have"),
        (genuine.slice(..genuine.len() - 1), "malformed: truncated"),
        ([Evidence::MAGIC, b"2\n"].concat().into(), "no evidence in the format that this release reads"),
    ] {
        let refusal = verify(&false_file, &genesis).unwrap_err();
        assert!(refusal.contains("convicts nobody") && refusal.contains(why), "{refusal}");
    }
    let refusal = verify(&genesis, &genesis).unwrap_err();
    assert!(refusal.contains("convicts nobody"), "a valid block that is named as evidence: {refusal}");
    let of_three = material::genesis_of(CHANNEL, 7050, &Cutting::default(), &[1, 2, 3]).unwrap();
    let refusal = verify(&genuine, &of_three).unwrap_err();
    assert!(refusal.contains("which the consenters of this configuration do not form"), "{refusal}");
}

fn verify(evidence: &[u8], config_block: &[u8]) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let (file, block) = (folder.path().join("a.evidence"), folder.path().join("config.block"));
    fs::write(&file, evidence).unwrap();
    fs::write(&block, config_block).unwrap();
    let text = |path: &Path| path.display().to_string();
    channel(&["verify", &text(&file), "--genesis", &text(&block)]).map_err(|error| format!("{error:#}"))
}
