//! Pairs of votes that convict, and pairs that must not.
#![allow(clippy::unwrap_used)]

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::checkpoint::CheckpointVote;
use mod_smart::codec::{Reader, Writer};
use mod_smart::{Digest, Epoch, GroupId, InstanceId, ReplicaId, Statement, View};

use super::*;
use crate::keys::{BindingReject, PinnedKey, VoteBinding, VoteKey, VoteKeys};
use crate::test_keys::{TestKey, pinned};

const GROUP: GroupId = GroupId([7; 32]);
const OTHER_GROUP: GroupId = GroupId([8; 32]);
const ME: ReplicaId = ReplicaId(1);
const SUBJECTS: [Subject; 6] = [
    round(VoteKind::Write, 150, 3),
    round(VoteKind::Accept, 150, 3),
    round(VoteKind::Write, 150, 4),
    round(VoteKind::Write, 214, 3),
    Subject::Checkpoint(InstanceId(150)),
    Subject::Checkpoint(InstanceId(300)),
];

const fn round(kind: VoteKind, instance: u64, epoch: u64) -> Subject {
    Subject::Round(kind, InstanceId(instance), Epoch(epoch))
}

fn ballot(group: GroupId, key: &TestKey, subject: Subject, digest: u8) -> Ballot {
    let digest = Digest([digest; 32]);
    let statement = match subject {
        Subject::Round(kind, instance, epoch) => Statement::Vote(Vote { kind, instance, epoch, digest }),
        Subject::Checkpoint(instance) => Statement::Checkpoint(CheckpointVote { instance, digest }),
    };
    Ballot::of(&statement.sign(group, ME, &VoteKey::derive(key))).unwrap()
}

fn binding(group: GroupId, key: &TestKey) -> VoteBinding {
    VoteBinding::sign(group, ME, &VoteKey::derive(key), key)
}

fn verdict(binding: VoteBinding, ballots: [Ballot; 2], pinned: &PinnedKey) -> Result<(), DoubleVoteReject> {
    let (sent, mut writer) = (DoubleVote { binding, ballots }, Writer::default());
    sent.encode(&mut writer);
    let mut reader = Reader::new(writer.finish());
    assert_eq!((DoubleVote::decode(&mut reader).unwrap(), reader.left()), (sent.clone(), 0));
    sent.verify(&View::flat(GROUP, 4).unwrap(), pinned)
}

#[test]
fn only_two_digests_for_one_kind_instance_and_regency_convict() {
    let (key, public) = pinned();
    for (one, other) in SUBJECTS.into_iter().flat_map(|one| SUBJECTS.map(|other| (one, other))) {
        let pair = |digest| [ballot(GROUP, &key, one, 1), ballot(GROUP, &key, other, digest)];
        let verdicts = [2, 1].map(|digest| verdict(binding(GROUP, &key), pair(digest), &public));
        if one == other {
            assert_eq!(verdicts, [Ok(()), Err(DoubleVoteReject::Digests)]);
        } else {
            assert_eq!(verdicts, [Err(DoubleVoteReject::Subjects(one, other)); 2]);
        }
    }
}

#[test]
fn votes_of_a_correct_member_cannot_be_relabelled_or_mixed() {
    let ((key, public), (byzantine, _)) = (pinned(), pinned());
    let subject = SUBJECTS[0];
    let honest = ballot(GROUP, &key, subject, 1);
    let relabelled = SUBJECTS[1..].iter().map(|other| Ballot { subject, ..ballot(GROUP, &key, *other, 2) });
    let mixed = [
        Ballot { digest: Digest([2; 32]), ..honest },
        // A member has one vote key in all its groups, and in all incarnations of one.
        ballot(OTHER_GROUP, &key, subject, 2),
        ballot(GROUP, &byzantine, subject, 2),
    ];
    for forged in relabelled.chain(mixed) {
        assert_eq!(verdict(binding(GROUP, &key), [forged, honest], &public), Err(DoubleVoteReject::Signature(1)));
        assert_eq!(verdict(binding(GROUP, &key), [honest, forged], &public), Err(DoubleVoteReject::Signature(2)));
    }
}

#[test]
fn a_double_vote_cannot_be_pinned_on_another_member_or_group() {
    let ((key, public), (byzantine, byzantine_public)) = (pinned(), pinned());
    let pair = |group| [1, 2].map(|digest| ballot(group, &byzantine, SUBJECTS[0], digest));
    let grafted = VoteBinding { vote_key: VoteKey::derive(&byzantine).public(), ..binding(GROUP, &key) };
    for forged in [binding(GROUP, &byzantine), grafted] {
        assert_eq!(verdict(forged, pair(GROUP), &public), Err(BindingReject::Signature(ME).into()));
    }
    let elsewhere = verdict(binding(OTHER_GROUP, &byzantine), pair(OTHER_GROUP), &byzantine_public);
    assert_eq!(elsewhere, Err(BindingReject::Group(OTHER_GROUP).into()));
}

#[test]
fn each_double_vote_is_found_once_and_findings_are_bounded() {
    let (key, public) = pinned();
    let (keys, detector) = (VoteKeys::new(GROUP, vec![public.clone(); 4]), DoubleVotes::default());
    keys.bind(&binding(GROUP, &key)).unwrap();
    let (note, found) =
        (|subject, digest| detector.note(ME, ballot(GROUP, &key, subject, digest), &keys), detector.watch());
    for (digest, subject) in (0..).zip(SUBJECTS) {
        note(subject, digest);
        note(subject, digest);
        detector.note(ReplicaId(2), ballot(GROUP, &key, subject, 99), &keys);
    }
    assert!(found.borrow().is_empty(), "repeated votes, other subjects and other voters are harmless");
    for digest in 10..20 {
        note(SUBJECTS[1], digest);
        note(SUBJECTS[4], digest);
    }
    let subjects: Vec<_> = found.borrow().iter().map(|it| it.ballots[0].subject).collect();
    assert_eq!(subjects, [SUBJECTS[1], SUBJECTS[4]]);
    for instance in 1000..1020 {
        note(round(VoteKind::Write, instance, 3), 1);
        note(round(VoteKind::Write, instance, 3), 2);
    }
    assert_eq!(found.borrow().len(), DOUBLE_VOTES_MAX);
    assert!(found.borrow().iter().all(|it| verdict(it.binding.clone(), it.ballots, &public).is_ok()));
}
