//! From level 5 on, an update that would stop its channel is skipped.

use blockcutter::{Command, Level};
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::BatchEdit;
use fabric_channel::{ConfigChange, ExpiryCheck};
use fabric_proto::Envelope;

use crate::world::{Genesis, bftch, blocks, next_config, opened, order, order_config, replica, skips, wrap};

#[test]
fn an_update_after_which_no_other_fits_is_executed_at_level_4_and_skipped_at_level_5() {
    for (level, is_executed) in [(Level::GROUP_MARKS, true), (Level::GUARDED, false)] {
        let mut ordering = opened(&Genesis::free().block());
        order(&mut ordering, replica(0), Command::RaiseLevel { level, consents: Vec::new() });
        let mut ordering = ordering.successor(ordering.snapshot()).unwrap();
        let current = ordering.chain(&bftch()).unwrap().config().clone();
        let mut tree = current.bundle().tree().clone();
        let size = Some(1000);
        BatchEdit { absolute_max_bytes: size, preferred_max_bytes: size, ..BatchEdit::default() }
            .apply(&mut tree)
            .unwrap();
        let update = Envelope::decode(UpdateDraft::new(current.bundle(), &tree).unwrap().envelope()).unwrap();
        let envelope = wrap(&ConfigChange::evaluate(current.bundle(), &update, ExpiryCheck::Skip).unwrap());

        let before = ordering.snapshot();
        let out = order_config(&mut ordering, 0, envelope);
        assert_eq!((blocks(&out).len(), ordering.snapshot() != before), (usize::from(is_executed), is_executed));
        if !is_executed {
            assert!(skips(&out)[0].to_string().contains("set absolute_max_bytes to"), "{:?}", skips(&out));
            assert_eq!(blocks(&order_config(&mut ordering, 0, next_config(&current, 7))).len(), 1);
        }
    }
}
