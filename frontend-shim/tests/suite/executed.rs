//! What the dispatcher of a member's frontend learns from the ordering state.

use std::time::Instant;

use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::dispatch::{Amount, Dispatcher, Envelope, EnvelopeDigest, Leader, Outlet, Source};
use frontend_client::executed::{Executed, Noted};
use mod_smart::{Digest, ReplicaId, Voters};

use crate::world::{Genesis, bftch, envelope, opened, order_envelopes};

struct Admitted(ChannelId, Bytes);

impl Envelope for Admitted {
    fn channel(&self) -> &ChannelId {
        &self.0
    }

    fn bytes(&self) -> usize {
        self.1.len()
    }
}

#[derive(Default)]
struct Exits {
    submitted: usize,
    acknowledged: Vec<Bytes>,
}

impl Outlet<Admitted> for Exits {
    fn submit(&mut self, _: Admitted) {
        self.submitted += 1;
    }

    fn submit_batch(&mut self, batch: Vec<(Admitted, EnvelopeDigest, Voters)>) {
        self.submitted += batch.len();
    }

    fn acknowledge(&mut self, envelope: Admitted) {
        self.acknowledged.push(envelope.1);
    }

    fn forward(&mut self, _: ReplicaId, _: &Admitted) {}

    fn report_copy(&mut self, _: ReplicaId, _: EnvelopeDigest) {}

    fn announce(&mut self, _: ReplicaId, _: Vec<EnvelopeDigest>) {}
}

#[test]
fn a_copy_that_comes_after_the_transfer_that_skipped_its_decision_is_answered_at_the_next_decision() {
    let mut ordering = opened(&Genesis::default().block());
    order_envelopes(&mut ordering, vec![envelope(1)]);
    let (mut dispatcher, mut exits, now) = (Dispatcher::new(ReplicaId(1), 4), Exits::default(), Instant::now());
    dispatcher.follow(Leader::Other { replica: ReplicaId(0), cooperates: false }, now, &mut exits);
    frontend_client::executed::report_restored(&ordering, &mut dispatcher, &mut exits);

    for bytes in [envelope(1), envelope(2)] {
        // It waits because a request holds it.
        let digest = fabric_proto::Envelope::digest_of(&bytes);
        dispatcher.on_request(Digest(digest), &bftch(), Amount::one(bytes.len()), &[digest], now, &mut exits);
        dispatcher.on_client(Admitted(bftch(), bytes), digest, Source(0), now, &mut exits);
    }
    let executed = Executed { requests: &[], noted: &Noted::default(), outputs: &[], ordering: &ordering };
    executed.tell(&mut dispatcher, now, &mut exits);
    assert_eq!((exits.acknowledged, exits.submitted), (vec![envelope(1)], 0));
}
