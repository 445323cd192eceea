//! The manual lists exactly the keys that the reader of `orderer.yaml` knows.

use std::collections::BTreeSet;

use crate::config::manual::{assert_same_keys, documented_keys};
use crate::config::orderer_yaml::keys::{self, Place};

#[test]
fn the_manual_lists_every_key_as_read_or_as_ignored() {
    let (mut read, mut ignored, mut sections) = (BTreeSet::new(), BTreeSet::new(), vec![""]);
    while let Some(section) = sections.pop() {
        for name in keys::names_in(section) {
            match keys::within(section, name).unwrap() {
                Place::Key(key) => assert!(read.insert(key.to_owned())),
                Place::Ignored(_) => assert!(ignored.insert(keys::join(section, name))),
                Place::Section(inner) => sections.push(inner),
            }
        }
    }
    assert_same_keys(&read, &documented_keys("## All settings", 0));
    assert_same_keys(&ignored, &documented_keys("## Ignored keys", 0));
}
