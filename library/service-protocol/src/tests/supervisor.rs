//! The steps of a node from one membership to the next.

use std::assert_matches;

use mod_smart::{Client, ReplicaId, Request};

use super::server::{Member, call_of, reading, request};
use super::{ADMINISTRATOR, Key, change_to, membership};
use crate::command::Reading;
use crate::executor::Image;
use crate::folder::{Folder, FolderId, Folders};
use crate::membership::Membership;
use crate::message::Status;
use crate::succession::{Lineage, awaited, can_begin, can_follow, missed};
use crate::supervisor::{Found, Founding, Step, Supervisor};

/// Member 3 is replaced by 4.
fn second() -> Membership {
    membership().next().without_member(3).member(4, "node4:1", Key(4).public()).build().unwrap()
}

/// The state after these requests and the change, which names the folder of member 1.
fn founding_state(before: &[Request]) -> Image {
    let mut member = Member::new();
    member.deliver(1, before);
    member.deliver(2, &[call_of(&ADMINISTRATOR, 1, 1, None, vec![change_to(second())])]);
    member.0.image()
}

fn started(me: u8, folder: Folder) -> Supervisor {
    let (lineage, founding) = (Lineage::new(membership()), Some((0, Founding::InMemory(Member::new().0.image()))));
    Supervisor::recover(Key(me).public(), Found { lineage, folder, founding, has_previous_group: false }).unwrap().0
}

fn names(steps: &[Step]) -> Vec<String> {
    steps.iter().map(|step| format!("{step:?}").chars().take_while(char::is_ascii_alphabetic).collect()).collect()
}

fn status(membership: u64, next: Option<Membership>) -> Status {
    Status { membership, is_serving: next.is_none(), calls: 0, folder: Key(0).folder(), next }
}

#[test]
fn a_member_votes_at_once_only_with_the_folder_that_it_had_before_the_change_and_only_once() {
    let is_new = |me, folder, before: &[Request]| {
        matches!(started(me, folder).on_founded(founding_state(before))[0], Step::BeginAsNew(_))
    };
    let (of, other) = (|me| Folder::new(Key(me).folder()), FolderId([9; 32]));
    assert!(is_new(1, of(1), &[]), "the administrator has named it");
    assert!(!is_new(1, Folder::new(other), &[]), "its disk was lost");
    assert!(!is_new(1, Folder { begun: 1, ..of(1) }, &[]), "its journal was lost");
    assert!(!is_new(2, of(2), &[]), "nobody has named it");
    assert!(is_new(2, of(2), &[reading(2, 5)]));
    assert!(!is_new(3, of(3), &[reading(3, 5)]), "it is no member");

    let after_loss = Reading::sign(membership().view().group(), ReplicaId(2), other, 6, [0; 32], &Key(2));
    let replayed = [request(Client::Replica(ReplicaId(2)), after_loss.encode()), reading(2, 5)];
    assert!(is_new(2, Folder::new(other), &replayed), "an old reading does not bring back an old folder");
}

#[test]
fn the_folder_notes_its_beginning_before_the_replica_starts_and_has_the_state_before_it_tells_of_the_change() {
    let mut supervisor = started(1, Folder::new(Key(1).folder()));
    let steps = supervisor.on_founded(founding_state(&[]));
    let expected =
        "BeginAsNew StoreFolder StoreFounding StoreLineage RemoveGroupsBefore RemoveFoundingsBefore Start Serve";
    assert_eq!(names(&steps).join(" "), expected);
    assert_matches!(steps[1], Step::StoreFolder(Folder { begun: 1, .. }));
    assert!(supervisor.on_founded(founding_state(&[])).is_empty());
}

#[test]
fn an_old_replica_runs_until_the_change_is_widely_known_and_the_new_group_serves() {
    let told = [(0, 0), (0, 1), (0, 2), (1, 1), (1, 4)];
    for last in 0..told.len() {
        let mut supervisor = started(1, Folder::new(Key(1).folder()));
        drop(supervisor.on_founded(founding_state(&[])));
        let mut hear = |(asked, member): (u64, u8)| {
            names(&supervisor.on_status(asked, Key(member).public(), &status(asked, (asked == 0).then(second))))
        };
        assert!(told.iter().filter(|it| **it != told[last]).all(|it| hear(*it).is_empty()));
        assert_eq!(hear(told[last]), ["Stop", "StoreLineage", "RemoveGroupsBefore"]);
        assert_eq!(supervisor.inquiries(Some(std::time::Duration::ZERO)), []);
    }
}

#[test]
fn a_change_is_believed_from_f_plus_one_members_and_its_state_is_then_fetched_from_old_and_new_ones() {
    let mut supervisor = started(1, Folder::new(Key(1).folder()));
    assert_eq!((supervisor.inquiries(None).len(), supervisor.lacks_founding()), (4, false));
    for member in [0, 0, 4] {
        assert!(supervisor.on_status(0, Key(member).public(), &status(0, Some(second()))).is_empty());
    }
    assert_eq!(names(&supervisor.on_status(0, Key(3).public(), &status(0, Some(second()))))[0], "StoreLineage");
    assert!(supervisor.lacks_founding());
    assert_eq!(supervisor.helpers().iter().map(|helper| helper.id).collect::<Vec<_>>(), [0, 2, 3, 4]);
}

#[test]
fn a_change_needs_every_member_that_joins_but_not_every_one_that_stays() {
    let running = |members: &[u8]| members.iter().map(|it| (Key(*it).public(), Key(*it).folder())).collect::<Folders>();
    assert!(can_begin(&membership(), &second(), &running(&[0, 1, 4])));
    assert!(!can_begin(&membership(), &second(), &running(&[0, 1, 2])));
    assert!(!can_begin(&membership(), &second(), &running(&[0, 4])));
}

#[test]
fn a_node_tells_of_a_membership_that_it_was_given_only_when_that_has_turned_out_to_be_ordered() {
    let told = |lineage: &Lineage| lineage.status(0, None, 0, Key(1).folder()).next;
    assert_eq!(told(&Lineage::resume(None, &second()).unwrap()), None);
    let lineage = Lineage::resume(Some(Lineage::new(membership())), &second()).unwrap();
    assert_eq!(told(&lineage), None);

    let (folder, founding) = (Folder::new(Key(1).folder()), Some((0, Founding::InMemory(Member::new().0.image()))));
    let found = Found { lineage, folder, founding, has_previous_group: true };
    let steps = Supervisor::recover(Key(1).public(), found).unwrap().0.on_founded(founding_state(&[]));
    let Some(Step::StoreLineage(stored)) = steps.into_iter().find(|it| matches!(it, Step::StoreLineage(_))) else {
        panic!("it stores no lineage")
    };
    assert_eq!(told(&stored), Some(second()));
    assert_eq!(told(&Lineage::resume(Some(stored), &second()).unwrap()), Some(second()));
}

#[test]
fn a_node_can_follow_a_change_from_the_present_membership_or_from_the_next_if_enough_members_stay() {
    let (first, present) = (membership(), second());
    let replaced = |ids: &[u8]| {
        let builder = ids
            .iter()
            .fold(present.next(), |it, id| it.member((*id).into(), format!("new{id}:1"), Key(id + 10).public()));
        builder.build().unwrap()
    };
    let (two_stay, one_stays) = (replaced(&[0, 1]), replaced(&[0, 1, 2]));
    let edited = first.next().any_client().build().unwrap();
    // Members 2 and 4 stay, or only 4. The nodes that join have the next file.
    let follows = |next: &Membership, known: &Membership, staying: &[(u8, Option<Membership>)]| {
        let joining = [10, 11].map(|id| (id, Some(next.clone())));
        let answers = staying.iter().cloned().chain(joining);
        let answers = answers.map(|(id, its)| (Key(id).public(), status(Status::NEWEST, its))).collect();
        can_follow(&present, next, known, &answers)
    };
    let both = [(2, Some(second())), (4, Some(second()))];
    assert!(follows(&one_stays, &present, &both[1..]));
    assert!(follows(&two_stay, &two_stay, &both));
    assert!(!follows(&one_stays, &one_stays, &both));
    assert!(!follows(&two_stay, &first, &both), "those whom it asks may be gone");
    assert!(!follows(&two_stay, &edited, &both), "its file was edited");

    assert!(!follows(&two_stay, &two_stay, &both[1..]), "one that stays does not run");
    let beside = |its: Option<Membership>| follows(&two_stay, &two_stay, &[(2, its), (4, Some(second()))]);
    assert!(!beside(Some(edited)), "one that stays would not get the state either");
    assert!(beside(Some(two_stay.clone())), "one that stays has the next file");
    assert!(beside(None), "one that stays is of release 23865a62");
}

/// Whom a change from the first membership waits for, if these members answer and have these newest memberships.
fn awaited_among(
    next: &Membership,
    serving: &[u8],
    behind: &[u8],
    known: impl Fn(u8) -> Option<Membership>,
) -> Vec<u32> {
    let newest = |id: &u8| (Key(*id).public(), status(Status::NEWEST, known(*id)));
    let answer = |id: &u8| (Key(*id).public(), Status { is_serving: serving.contains(id), ..status(0, None) });
    let running = [serving, behind].concat();
    awaited(&membership(), next, &running.iter().map(newest).collect(), &running.iter().map(answer).collect(), &[])
}

#[test]
fn a_change_that_has_waited_takes_no_silence_for_a_quorum() {
    let awaited_if = |serving: &[u8], before: &[u32]| {
        let newest = serving.iter().map(|id| (Key(*id).public(), status(Status::NEWEST, Some(membership()))));
        let answers = serving.iter().map(|id| (Key(*id).public(), status(0, None)));
        awaited(&membership(), &second(), &newest.collect(), &answers.collect(), before)
    };
    assert_eq!(awaited_if(&[0, 1], &[2]), [2]);
    assert_eq!(awaited_if(&[0, 2], &[2]), [1], "another has died meanwhile");
    assert!(awaited_if(&[0, 1, 2], &[2]).is_empty());
    assert!(awaited_if(&[0, 1], &[]).is_empty(), "it was down from the start");
}

#[test]
fn a_member_that_is_down_is_missed_if_it_would_spare_the_service_a_pause() {
    let missed_if = |next: &Membership, running: &[u8]| {
        missed(&membership(), next, &running.iter().map(|id| (Key(*id).public(), Key(*id).folder())).collect())
    };
    assert_eq!(missed_if(&second(), &[0, 1, 4]), [2]);
    assert!(missed_if(&second(), &[0, 1, 2, 4]).is_empty(), "it leaves");
    let two_join = membership().next().without_member(2).without_member(3).member(4, "node4:1", Key(4).public());
    let two_join = two_join.member(5, "node5:1", Key(5).public()).build().unwrap();
    assert!(missed_if(&two_join, &[0, 4, 5]).is_empty(), "the quorum needs one that joins anyway");
}

#[test]
fn a_change_waits_only_for_members_that_would_complete_the_next_quorum() {
    let awaited_if = |serving: &[u8], behind: &[u8]| awaited_among(&second(), serving, behind, |_| Some(membership()));
    assert_eq!(awaited_if(&[0, 1], &[2, 4]), [2]);
    assert_eq!(awaited_if(&[0], &[1, 2, 4]), [1, 2]);
    assert!(awaited_if(&[0, 1, 2], &[4]).is_empty(), "the others are a quorum");
    assert!(awaited_if(&[0], &[1, 4]).is_empty(), "the quorum needs one that joins anyway");
    assert!(awaited_if(&[0, 1], &[3, 4]).is_empty(), "one that leaves holds nothing back");
    assert_eq!(awaited_among(&second(), &[0, 1], &[2], |_| None), [2], "they are of release 23865a62");
}

#[test]
fn a_change_waits_for_no_member_that_can_serve_only_after_it() {
    let known = |id: u8| Some(if id == 2 { second() } else { membership() });
    assert!(awaited_among(&second(), &[0, 1], &[2], known).is_empty(), "it has the next file");

    let moved = membership().next().without_member(3).member(4, "node4:1", Key(4).public());
    let moved = moved.member(2, "elsewhere:1", Key(2).public()).build().unwrap();
    assert!(awaited_among(&moved, &[0, 1], &[2], |_| Some(membership())).is_empty(), "nobody sends to it yet");
    assert_eq!(awaited_among(&moved, &[0, 2], &[1], |_| Some(membership())), [1], "both addresses lead to it");
}
