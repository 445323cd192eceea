//! When the footprints of members show that their states differ.

use bytes::Bytes;
use mod_smart::settings::{FaultModel, WrittenSettings};
use mod_smart::{Client, InstanceId, ReplicaId, Voters};

use super::server::request;
use super::{Key, membership, text};
use crate::checkpoints::footprints::{FOOTPRINTS_MAX, Footprint, RecentFootprints, differs_from_group};
use crate::command::Reading;
use crate::membership::Membership;
use crate::server::{Messages, Server};
use crate::service::{At, BadState, Service, State};

/// A service whose only state is its stamp.
struct Stamped(&'static str);

impl Service for Stamped {
    fn execute(&mut self, operation: Bytes, _: &At<'_>) -> Bytes {
        operation
    }

    fn query(&self, operation: Bytes) -> Bytes {
        operation
    }

    fn snapshot(&self) -> State {
        State::from_pages(Vec::new())
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }

    fn state_stamp(&self) -> Bytes {
        text(self.0)
    }
}

/// The footprints of a member whose decisions are clock readings with these nonces.
fn trail(stamp: &'static str, nonces: &[u8]) -> RecentFootprints {
    let (mut server, mut trail) = (Server::new(Stamped(stamp), membership()), RecentFootprints::default());
    assert_eq!(server.footprint(), None);
    let (image, group, key) = (server.image(), membership().view().group(), Key(0));
    server.restore(image, &mut Messages::new()).unwrap();
    for (instance, nonce) in (1..).zip(nonces) {
        let reading = Reading::sign(group, ReplicaId(0), key.folder(), 1, [*nonce; 32], &key);
        let requests = [request(Client::Replica(ReplicaId(0)), reading.encode())];
        server.deliver(0, InstanceId(instance), &requests, &mut Messages::new());
        trail.note(server.footprint().unwrap());
    }
    trail
}

fn verdict(asker: &RecentFootprints, other: &RecentFootprints) -> Option<bool> {
    asker.is_alike(Footprint::decode(&other.up_to(asker.end())?.encode()).unwrap())
}

#[test]
fn another_past_or_stamp_shows_after_equal_decisions_whoever_is_ahead() {
    let own = trail("", &[1, 2, 3]);
    for (other, expected) in [
        (trail("", &[1, 2]), Some(true)),
        (trail("", &[1, 2, 3, 4]), Some(true)),
        (trail("", &[9, 2]), Some(false)),
        (trail("", &[9, 2, 3, 4]), Some(false)),
        (trail("odd", &[1, 2, 3]), Some(false)),
        (trail("", &[]), None),
    ] {
        assert_eq!([verdict(&own, &other), verdict(&other, &own)], [expected; 2], "{other:?}");
    }
}

#[test]
fn members_that_are_far_apart_get_no_verdict() {
    let (behind, mut ahead) = (trail("", &[1]), RecentFootprints::default());
    for instance in 1..=FOOTPRINTS_MAX as u64 + 1 {
        ahead.note(Footprint { position: (0, InstanceId(instance)), digest: [0; 32] });
    }
    assert_eq!([verdict(&behind, &ahead), verdict(&ahead, &behind)], [None; 2]);
}

#[test]
fn a_member_is_astray_only_if_a_correct_one_differs_and_no_quorum_is_alike() {
    let astray = |membership: &Membership, alike: u16, unlike: u16| {
        let voters = |places: std::ops::Range<u16>| places.map(ReplicaId).collect::<Voters>();
        differs_from_group(membership.view(), voters(0..alike), voters(alike..alike + unlike))
    };
    assert!(!astray(&membership(), 1, 1), "one of four may lie");
    assert!(astray(&membership(), 1, 2) && astray(&membership(), 2, 2));

    let settings = WrittenSettings { fault_model: Some(FaultModel::Crash), ..WrittenSettings::default() };
    let crash_only = membership().next().ordering(settings.try_into().unwrap()).build().unwrap();
    assert!(astray(&crash_only, 1, 1) && !astray(&crash_only, 3, 1));
}
