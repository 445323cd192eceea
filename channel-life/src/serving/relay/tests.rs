//! The verdicts of a frontend that relays to four nodes.
#![allow(clippy::unwrap_used)]

use mod_smart::{GroupId, View};

use super::Claim::{Away, Had, Has, Lacks, OtherChain};
use super::*;
use crate::serving::{Evidence, Role, ServingMonitor};

struct Frontend {
    monitor: ServingMonitor,
    now: Duration,
    group: u8,
    is_unserved: bool,
    is_blocked: bool,
    write_fault: Option<String>,
}

impl Frontend {
    fn new() -> Self {
        Self {
            monitor: ServingMonitor::joined(Duration::ZERO),
            now: Duration::ZERO,
            group: 1,
            is_unserved: false,
            is_blocked: false,
            write_fault: None,
        }
    }

    fn serving() -> Self {
        let mut frontend = Self::new();
        assert_eq!(frontend.after(1, 5, [Has(5); 4]), "serving");
        frontend
    }

    /// The frontend's verdict after `seconds` with this height and these claims.
    fn after(&mut self, seconds: u32, height: u64, claims: [Claim; 4]) -> String {
        let role = Role::Relay(Relay {
            view: View::flat(GroupId([self.group; 32]), 4).unwrap(),
            claims: (1..).zip(claims).collect(),
            has_moved: false,
            is_unserved: self.is_unserved,
            is_blocked: self.is_blocked,
            has_storage_failed: false,
            space_fault: None,
            write_fault: self.write_fault.clone(),
            pull_fault: None,
            votes: false,
        });
        for _ in 0..4 * seconds {
            self.now += Duration::from_millis(250);
            self.monitor.judge(self.now, &Evidence { height, role: role.clone() });
        }
        let state = self.monitor.verdict().reason().map_or("serving", Reason::label);
        format!("{state}{}", if self.monitor.wants_blocks(self.now) { ", pulls" } else { "" })
    }
}

#[test]
fn it_opens_only_near_the_tip() {
    let mut frontend = Frontend::new();
    assert_eq!(frontend.after(2, 1, [Away; 4]), "cut_off, pulls");
    assert_eq!(frontend.after(1, 1, [Had(9), Has(9), Has(9), Away]), "catching_up, pulls");
    assert_eq!(frontend.after(1, 9, [Had(9), Has(9), Has(9), Away]), "serving");
}

#[test]
fn no_claim_of_one_node_stops_it_or_makes_it_pull() {
    for lie in [Away, Lacks, OtherChain, Has(0), Has(u64::MAX)] {
        assert_eq!(Frontend::serving().after(60, 5, [lie, Has(5), Has(5), Has(5)]), "serving");
    }
}

#[test]
fn with_half_of_its_sessions_it_sends_readers_away_but_not_during_a_rolling_restart() {
    let (mut frontend, half) = (Frontend::serving(), [Has(5), Has(5), Away, Away]);
    assert_eq!(frontend.after(3, 5, half), "serving");
    assert_eq!(frontend.after(3, 5, half), "cut_off, pulls");
    assert!(frontend.monitor.keeps_readers_waiting_for(frontend.now).is_some());
}

#[test]
fn it_still_names_the_nodes_out_of_reach_when_the_last_one_refuses() {
    let mut frontend = Frontend { is_unserved: true, ..Frontend::serving() };
    assert_eq!(frontend.after(20, 5, [Has(5), Away, Away, Away]), "unserved, pulls");
    let cause = "too few of its nodes serve it: no session with node 2, node 3, node 4";
    assert_eq!(frontend.monitor.verdict().cause(), Some(cause));
    frontend.after(1, 5, [Has(5); 4]);
    assert_eq!(frontend.monitor.verdict().cause(), Some("too few of its nodes serve it"));
}

#[test]
fn with_every_session_and_no_progress_it_pulls_and_then_gives_up() {
    let (mut frontend, ahead) = (Frontend::serving(), [Has(6), Has(6), Has(5), Has(5)]);
    assert_eq!(frontend.after(2, 5, ahead), "serving, pulls");
    assert_eq!(frontend.after(13, 5, ahead), "catching_up, pulls");
}

#[test]
fn sessions_that_come_and_go_do_not_postpone_the_deadline() {
    let mut frontend = Frontend::serving();
    frontend.after(10, 5, [Has(6); 4]);
    frontend.after(2, 5, [Away; 4]);
    assert_eq!(frontend.after(5, 5, [Has(6); 4]), "catching_up, pulls");
    assert_eq!(frontend.after(1, 5, [Has(5); 4]), "serving");
}

#[test]
fn the_loss_of_its_sessions_does_not_end_an_obstacle() {
    let mut frontend = Frontend::serving();
    frontend.after(1, 5, [OtherChain; 4]);
    assert_eq!(frontend.after(1, 5, [Away; 4]), "cut_off, pulls");
}

#[test]
fn under_a_steady_load_it_pulls_nothing() {
    let mut frontend = Frontend::serving();
    (6..60).for_each(|height| assert_eq!(frontend.after(1, height, [Has(height + 1); 4]), "serving"));
}

#[test]
fn it_notices_that_the_name_has_another_chain_whatever_its_genesis_block() {
    assert_eq!(Frontend::serving().after(1, 5, [OtherChain; 4]), "other_chain");
    assert_eq!(Frontend::serving().after(20, 5, [Has(1); 4]), "other_chain, pulls");
    assert_eq!(Frontend::serving().after(25, 5, [Away, Has(1), Has(1), Has(u64::MAX)]), "unserved, pulls");
    assert_eq!(Frontend::serving().after(20, 5, [Had(1); 4]), "serving");
    assert_eq!(Frontend::new().after(1, 5, [Has(1); 4]), "other_chain", "at once after a start");
    assert_eq!(Frontend::serving().after(5, 6, [Has(5); 4]), "serving", "but not just after a block");
}

#[test]
fn a_chain_of_the_same_height_is_told_apart_by_its_hash() {
    let tip = |number, byte| fabric_proto::block::Tip { number, header_hash: [byte; 32] };
    let claims = [tip(4, 1), tip(4, 2), tip(5, 2)].map(|theirs| Claim::of(theirs, Some(tip(4, 1))));
    assert_eq!(claims, [Has(5), OtherChain, Has(6)]);
}

#[test]
fn it_withholds_another_chain_until_a_block_fits_or_it_serves() {
    for (height, claims) in [(6, [Has(9); 4]), (5, [Has(5); 4])] {
        let mut frontend = Frontend::serving();
        for claims in [[OtherChain; 4], [Away; 4], [Lacks; 4], [Has(9); 4]] {
            frontend.after(5, 5, claims);
            assert!(frontend.monitor.has_other_chain(), "{claims:?}");
        }
        frontend.after(1, height, claims);
        assert!(!frontend.monitor.has_other_chain(), "{claims:?}");
    }
}

#[test]
fn envelopes_wait_for_a_new_group_but_not_for_ever() {
    let mut frontend = Frontend { group: 2, ..Frontend::serving() };
    assert_eq!(frontend.after(1, 6, [Lacks; 4]), "moving");
    assert_eq!(frontend.after(14, 6, [Lacks; 4]), "unserved, pulls");
}

#[test]
fn moves_that_it_learns_of_late_do_not_postpone_the_deadline() {
    let mut frontend = Frontend::serving();
    frontend.after(10, 5, [Has(9); 4]);
    frontend.group = 2;
    assert_eq!(frontend.after(2, 6, [Away; 4]), "moving, pulls");
    frontend.group = 3;
    assert_eq!(frontend.after(3, 7, [Away; 4]), "cut_off, pulls");
}

#[test]
fn it_does_not_serve_while_its_requests_are_blocked() {
    let mut frontend = Frontend::serving();
    frontend.is_blocked = true;
    assert_eq!(frontend.after(15, 5, [Has(5); 4]), "blocked");
    assert_eq!(frontend.monitor.keeps_readers_waiting_for(frontend.now), None);
    frontend.is_blocked = false;
    assert_eq!(frontend.after(1, 5, [Has(5); 4]), "serving");
}

#[test]
fn probes_get_past_a_blockage_and_past_no_other_obstacle() {
    let mut frontend = Frontend::serving();
    frontend.is_blocked = true;
    assert_eq!(frontend.after(15, 5, [Has(5); 4]), "blocked");
    assert!(frontend.monitor.verdict().takes_probes() && !frontend.monitor.verdict().takes_envelopes());
    assert_eq!(frontend.after(15, 5, [Lacks; 4]), "unserved, pulls");
    assert!(!frontend.monitor.verdict().takes_probes());
}

#[test]
fn a_block_that_cannot_be_written_is_a_fault_of_storage_until_it_is() {
    let mut frontend = Frontend::serving();
    frontend.write_fault = Some("cannot write".to_owned());
    assert_eq!(frontend.after(2, 5, [Has(6); 4]), "storage, pulls");
    assert_eq!(
        (frontend.monitor.verdict().state(), frontend.monitor.verdict().cause()),
        ("stuck", Some("cannot write"))
    );
    frontend.write_fault = None;
    assert_eq!(frontend.after(1, 6, [Has(6); 4]), "serving");
}
