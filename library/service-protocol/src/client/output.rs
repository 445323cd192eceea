//! The actions that a client asks for, and the tickets by which they name operations.

use bytes::Bytes;
use mod_smart::Voters;

use crate::membership::Membership;
use crate::message::ToMember;
use crate::outcome::Failure;

/// The id that the code around a `Client` gives an operation, below 2^63. Operations in flight must have distinct
/// tickets, and a query's ticket must never be used again.
pub type Ticket = u64;

/// An action that the client's state machine, which does no I/O, asks the surrounding code to perform.
#[derive(Debug, PartialEq, Eq)]
pub enum Output {
    /// Send the message to these members. The message may be lost.
    Send(Voters, ToMember),
    /// The operation with this ticket has ended, with this result.
    Done(Ticket, Result<Bytes, Failure>),
    /// The membership has changed: drop all links, and connect to the new members. Replica ids in later outputs and
    /// inputs refer to the new membership.
    Moved(Membership),
}
