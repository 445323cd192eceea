//! Fuzzes the file that proves a double vote.

use block_store::evidence::Evidence;
use block_store::group::ordering_group_after;
use bytes::Bytes;
use mod_smart::certificate::VoteKind;
use mod_smart::checkpoint::CheckpointVote;
use mod_smart::{Digest, Epoch, InstanceId, ReplicaId, Signature};
use replica_host::double_vote::{Ballot, DoubleVote, Subject};
use replica_host::keys::{VoteBinding, VoteKey, VotePublicKey};
use replica_host::settings::{GroupSettings, WrittenSettings};

use crate::fixtures::CONFIG;
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};
use crate::targets::mesh::pinned;

pub const EVIDENCE: Target = Target {
    name: "evidence",
    about: "a file of evidence: what decodes encodes to the same bytes, and it convicts nobody who has not voted twice",
    run: evidence,
    seeds: || {
        let round = |kind| Subject::Round(kind, InstanceId(7), Epoch(2));
        let led = WrittenSettings { leaders: Some(vec![3]), window: Some(4), ..WrittenSettings::default() };
        let (plain, led) = (GroupSettings::default(), GroupSettings::try_from(led).expect("settings"));
        let mut seeds = vec![
            Seed::new("write", forged(round(VoteKind::Write), 0, &plain)),
            Seed::new("accept", forged(round(VoteKind::Accept), 1, &led)),
            Seed::new("checkpoint", forged(Subject::Checkpoint(InstanceId(150)), 0, &plain)),
        ];
        seeds.extend(with_genuine_binding());
        seeds
    },
    heap: Heap::MEDIUM,
    test_runs: 2_000,
};

fn evidence(input: &[u8]) -> Outcome {
    match Evidence::decode(&Bytes::copy_from_slice(input)) {
        Ok(evidence) => {
            assert_eq!(evidence.encode(), input, "a file has two spellings");
            let why = evidence.verify(&CONFIG).expect_err("a consenter is convicted that has not voted twice");
            Outcome::accepted(format_args!("it convicts nobody: {why}"))
        }
        Err(error) => Outcome::refused(error),
    }
}

/// Evidence about the real channel's group, right in all but its signatures.
fn forged(subject: Subject, moves: u64, settings: &GroupSettings) -> Vec<u8> {
    let group = ordering_group_after(&CONFIG, moves, settings).expect("a real channel");
    // ECDSA with r = s = 1.
    let signature = Bytes::from_static(&[0x30, 6, 2, 1, 1, 2, 1, 1]);
    let binding = VoteBinding { group: group.id(), replica: ReplicaId(3), vote_key: VotePublicKey([0; 32]), signature };
    let ballots = [1, 2].map(|byte| Ballot { subject, digest: Digest([byte; 32]), signature: Signature([0; 64]) });
    Evidence::new(&group, DoubleVote { binding, ballots }).encode().to_vec()
}

/// What anybody can put together from the messages of a correct member. Each fails only one check. No two genuine
/// ballots contradict each other, so no mutation can make a real proof of them.
fn with_genuine_binding() -> [Seed; 4] {
    let group = ordering_group_after(&CONFIG, 0, &GroupSettings::default()).expect("a real channel");
    let (accused, key) = (ReplicaId(0), VoteKey::derive(&pinned()));
    let binding = VoteBinding::sign(group.id(), accused, &key, &pinned());
    let [genuine, later] = [1, 2].map(|number: u8| {
        let (instance, digest) = (InstanceId(number.into()), Digest([number; 32]));
        let signature = CheckpointVote { instance, digest }.sign(group.id(), accused, &key).signature;
        Ballot { subject: Subject::Checkpoint(instance), digest, signature }
    });
    let altered = Ballot { digest: Digest([3; 32]), ..genuine };
    let accusations = [
        ("first-ballot-forged", [altered, genuine]),
        ("second-ballot-forged", [genuine, altered]),
        ("one-ballot-twice", [genuine, genuine]),
        ("two-subjects", [genuine, later]),
    ];
    accusations.map(|(name, ballots)| {
        Seed::new(name, Evidence::new(&group, DoubleVote { binding: binding.clone(), ballots }).encode())
    })
}
