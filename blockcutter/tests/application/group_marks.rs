//! Which updates may bring or change a group mark, and which moves need a level.

use std::assert_matches;

use blockcutter::{Command, EnvelopeReject, Level, Objection, Ordering, SkipReason, Verification, command};
use bytes::Bytes;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::{ConsenterSelector, remove_consenter, set_group_mark};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck, NamedSettings};
use fabric_proto::Envelope;

use crate::world::{
    FRONTEND, Genesis, ask_open, bftch, block_of, blocks, opened, order, order_config, replica, skips, view, wrap,
};

const SETTINGS: &str =
    "MOD_SMART_SETTINGS_FAULTS_BYZANTINE_DELTA_0_HEAVY_NONE_LEADERS_NONE_WINDOW_4_TENTATIVE_OFF_CHECKPOINT_150";
const INCARNATION: &str = "MOD_SMART_INCARNATION_2";

fn config(ordering: &Ordering) -> ChannelConfig {
    ChannelConfig::clone(ordering.chain(&bftch()).unwrap().config())
}

fn edited(ordering: &Ordering, edit: impl FnOnce(&mut ConfigTree)) -> Bytes {
    let current = config(ordering);
    let mut tree = current.bundle().tree().clone();
    edit(&mut tree);
    let update = Envelope::decode(UpdateDraft::new(current.bundle(), &tree).unwrap().envelope()).unwrap();
    wrap(&ConfigChange::evaluate(current.bundle(), &update, ExpiryCheck::Skip).unwrap())
}

/// The CONFIG envelope after which the channel has exactly these marks.
fn marking(ordering: &Ordering, marks: &[&str]) -> Bytes {
    edited(ordering, |tree| {
        set_group_mark(tree, "MOD_SMART_", None).unwrap();
        marks.iter().for_each(|mark| set_group_mark(tree, mark, Some(mark)).unwrap());
    })
}

fn marked_genesis(marks: &[&str]) -> Bytes {
    block_of(0, Bytes::new(), vec![marking(&opened(&Genesis::free().block()), marks)])
}

fn validate(ordering: &Ordering, envelope: &Bytes) -> Result<(), Objection> {
    let sequence = config(ordering).sequence();
    let body = command::encode(&[Command::Config { channel: bftch(), sequence, envelope: envelope.clone() }]);
    ordering.rules().validate(&body, FRONTEND, None, Verification::Full)
}

/// The envelope is valid, and its block is the last one of this group.
fn assert_moves(mut ordering: Ordering, envelope: Bytes) {
    assert_eq!(validate(&ordering, &envelope), Ok(()));
    let sequence = config(&ordering).sequence();
    assert_eq!(blocks(&order_config(&mut ordering, sequence, envelope)).len(), 1);
    assert!(ordering.ordered_range(&bftch()).unwrap().is_moved);
}

#[test]
fn the_first_mark_is_invalid_and_skipped_below_level_4() {
    for mark in [SETTINGS, INCARNATION] {
        let mut ordering = opened(&Genesis::free().block());
        let envelope = marking(&ordering, &[mark]);
        for next in 2..=Level::GROUP_MARKS.0 {
            let objection = Objection::NotPermitted { channel: bftch(), index: 0, reject: EnvelopeReject::FirstMark };
            assert_eq!(validate(&ordering, &envelope), Err(objection));
            let before = ordering.snapshot();
            let out = order_config(&mut ordering, 0, envelope.clone());
            assert_eq!(skips(&out), [SkipReason::Envelope(EnvelopeReject::FirstMark)]);
            assert_eq!(ordering.snapshot(), before);
            order(&mut ordering, replica(0), Command::RaiseLevel { level: Level(next), consents: Vec::new() });
        }
        assert_moves(ordering.successor(ordering.snapshot()).unwrap(), envelope);
    }
}

#[test]
fn one_of_two_consenters_leaves_from_level_5_on() {
    let remove = |tree: &mut ConfigTree, id| remove_consenter(tree, &ConsenterSelector::Id(id)).unwrap();
    let two = edited(&opened(&Genesis::free().block()), |tree| [3, 4].into_iter().for_each(|id| remove(tree, id)));
    let mut ordering = opened(&block_of(0, Bytes::new(), vec![two]));
    let envelope = edited(&ordering, |tree| remove(tree, 2));
    for next in 2..=Level::GUARDED.0 {
        assert!(validate(&ordering, &envelope).is_err());
        let before = ordering.snapshot();
        assert_eq!(skips(&order_config(&mut ordering, 1, envelope.clone())).len(), 1);
        assert_eq!(ordering.snapshot(), before);
        order(&mut ordering, replica(0), Command::RaiseLevel { level: Level(next), consents: Vec::new() });
    }
    assert_moves(ordering, envelope);
}

#[test]
fn a_channel_that_has_a_mark_needs_no_level() {
    let ordering = opened(&marked_genesis(&[INCARNATION]));
    assert_moves(ordering.clone(), marking(&ordering, &[INCARNATION, SETTINGS]));
    assert_moves(ordering.clone(), marking(&ordering, &["MOD_SMART_INCARNATION_10"]));
}

#[test]
fn marks_are_never_removed_or_lowered_and_new_settings_must_fit() {
    let mut ordering = opened(&marked_genesis(&[INCARNATION, SETTINGS]));
    let with = |from, to| vec![INCARNATION.to_owned(), SETTINGS.replace(from, to)];
    let only = |marks: &[&str]| marks.iter().map(|mark| (*mark).to_owned()).collect::<Vec<_>>();
    for (marks, why) in [
        (only(&[INCARNATION]), "their mark cannot be removed"),
        (only(&[SETTINGS]), "incarnation 2 cannot be removed or lowered"),
        (only(&[SETTINGS, "MOD_SMART_INCARNATION_1"]), "incarnation 2 cannot be removed or lowered"),
        (only(&[INCARNATION, SETTINGS, &SETTINGS.replace("_4_", "_5_")]), "more than one mark of settings"),
        (with("WINDOW_4", "WINDOW_0"), "window must be from 1 to 32"),
        (with("0_HEAVY_NONE", "1_HEAVY_1_2"), "is for 5 consenters (f = 1), and there are 4"),
        (with("LEADERS_NONE", "LEADERS_2_9"), "leaders names consenter 9"),
    ] {
        let envelope = marking(&ordering, &marks.iter().map(String::as_str).collect::<Vec<_>>());
        let objection = validate(&ordering, &envelope).unwrap_err().to_string();
        assert!(objection.contains(why), "{objection}");
        assert!(skips(&order_config(&mut ordering, 1, envelope))[0].to_string().contains(why));
    }
}

#[test]
fn settings_that_stay_do_not_hinder_a_change_of_consenters() {
    let led = SETTINGS.replace("LEADERS_NONE", "LEADERS_4");
    let ordering = opened(&marked_genesis(&[&led]));
    let remove = |tree: &mut ConfigTree| remove_consenter(tree, &ConsenterSelector::Id(4)).unwrap();
    assert_moves(ordering.clone(), edited(&ordering, remove));
    let renamed = edited(&ordering, |tree| {
        remove(tree);
        set_group_mark(tree, NamedSettings::PREFIX, Some(&led.replace("150", "151"))).unwrap();
    });
    assert!(validate(&ordering, &renamed).unwrap_err().to_string().contains("leaders names consenter 4"));
}

#[test]
fn a_group_without_marks_counts_no_vote_for_a_channel_that_has_one() {
    let (empty, genesis) = (Ordering::without_marks(view(4)), marked_genesis(&[SETTINGS]));
    let mut ordering = empty.successor(empty.snapshot()).unwrap();
    let body = command::encode(&[Command::OpenChannel { channel: bftch(), genesis: genesis.clone() }]);
    assert_matches!(ordering.rules().validate(&body, replica(0), None, Verification::Full), Err(Objection::Form(_)));
    assert_eq!(skips(&ask_open(&mut ordering, 0, &bftch(), &genesis)).len(), 1);
    assert_eq!(ordering.snapshot(), empty.snapshot());
}
