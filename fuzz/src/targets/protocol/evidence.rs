//! Fuzzes the file that proves a double vote.

use block_store::evidence::Evidence;
use block_store::group::ordering_group_after;
use bytes::Bytes;
use mod_smart::certificate::VoteKind;
use mod_smart::{Digest, Epoch, InstanceId, ReplicaId, Signature};
use replica_host::double_vote::{Ballot, DoubleVote, Subject};
use replica_host::keys::{VoteBinding, VotePublicKey};
use replica_host::settings::{GroupSettings, WrittenSettings};

use crate::fixtures::CONFIG;
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};

pub const EVIDENCE: Target = Target {
    name: "evidence",
    about: "a file of evidence: what decodes encodes to the same bytes, and without a consenter's key it convicts nobody",
    run: evidence,
    seeds: || {
        let round = |kind| Subject::Round(kind, InstanceId(7), Epoch(2));
        let led = WrittenSettings { leaders: Some(vec![3]), window: Some(4), ..WrittenSettings::default() };
        let (plain, led) = (GroupSettings::default(), GroupSettings::try_from(led).expect("settings"));
        vec![
            Seed::new("write", forged(round(VoteKind::Write), 0, &plain)),
            Seed::new("accept", forged(round(VoteKind::Accept), 1, &led)),
            Seed::new("checkpoint", forged(Subject::Checkpoint(InstanceId(150)), 0, &plain)),
        ]
    },
    heap: Heap::MEDIUM,
    test_runs: 2_000,
};

fn evidence(input: &[u8]) -> Outcome {
    match Evidence::decode(&Bytes::copy_from_slice(input)) {
        Ok(evidence) => {
            assert_eq!(evidence.encode(), input, "a file has two spellings");
            assert!(evidence.verify(&CONFIG).is_err(), "a consenter is convicted without its key");
            Outcome::accepted("it convicts nobody")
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
