//! The interface of a laboratory node.

use std::time::Duration;

use mod_smart::Time;

use super::frame::Frame;
use super::links::Place;

/// A replica of either engine.
pub(super) trait Node {
    /// Handles a frame.
    fn receive(&mut self, now: Time, from: Place, frame: Frame, effects: &mut Vec<Effect>);

    /// The requested sync has completed.
    fn synced(&mut self, now: Time, effects: &mut Vec<Effect>);

    /// When it wants to be woken.
    fn deadline(&self) -> Option<Time>;

    /// The deadline has come.
    fn wake(&mut self, now: Time, effects: &mut Vec<Effect>);

    /// Something that happened although it is impossible without faults.
    fn complaint(&self) -> Option<String>;
}

/// What a node asks the world to do, in order.
#[derive(Debug)]
pub(super) enum Effect {
    Send(Place, Frame),
    /// It has worked for so long; what follows leaves afterwards.
    Worked(Duration),
    /// It waits for a sync, which ends with [`Node::synced`].
    Sync,
}
