//! What the test kit tells a service of its operations.

use super::{USER, membership};
use crate::identity::Caller;
use crate::testing::Circumstances;

#[test]
fn all_later_operations_come_from_the_client_that_was_set() {
    let (mut circumstances, caller) = (Circumstances::new(0), Caller([7; 32]));
    assert_ne!(circumstances.at().client(), USER.public());
    circumstances.set_client(USER.public(), caller);
    for position in [2, 3] {
        let at = circumstances.at();
        assert_eq!((at.client(), at.caller(), at.position()), (USER.public(), caller, position));
    }
}

#[test]
fn all_later_operations_are_executed_by_the_members_that_were_set() {
    let (mut circumstances, next) = (Circumstances::new(0), membership().next().build().unwrap());
    assert_ne!(circumstances.at().membership(), &next);
    circumstances.set_membership(next.clone());
    for position in [2, 3] {
        let at = circumstances.at();
        assert_eq!((at.membership(), at.position()), (&next, position));
    }
}
