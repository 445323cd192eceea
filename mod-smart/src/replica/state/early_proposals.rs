//! Whether a leader may send proposals before they are durable, and those that wait to be sent.

use crate::id::InstanceId;
use crate::message::Propose;

/// The leader's state for sending proposals before its journal has made them durable.
#[derive(Debug, Default)]
pub(crate) struct EarlyProposals {
    pub(crate) is_enabled: bool,
    pub(crate) resignation: Resignation,
    /// The proposals that may be sent before they are durable, and that the host has not taken yet: at most one for
    /// each instance that the last events opened.
    pub(crate) unsent: Vec<Propose>,
}

/// The state of the leader's resignation: a journalled STOP that takes effect only if the leader restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Resignation {
    /// The journal holds no record that makes this leader resign after a restart, so every proposal is durable before
    /// it is sent.
    #[default]
    None,
    /// The record that makes this leader resign after a restart is journalled before the leader's WRITE in this
    /// instance, so it is durable once that vote comes back.
    Written(InstanceId),
    /// The record that makes this leader resign after a restart is durable, so proposals may be sent before they are on
    /// disk.
    Durable,
    /// The leader has restarted and may have forgotten proposals that it sent. It proposes nothing more in this
    /// regency.
    InForce,
}

impl EarlyProposals {
    /// Returns to sending only durable proposals, on entering a regency. Nothing has been proposed there yet, so a
    /// restart needs no resignation.
    pub(crate) const fn entered(&mut self) {
        self.resignation = Resignation::None;
    }
}
