//! What a client needs to sign its requests.

use mod_smart::{SessionId, Signer};

use crate::identity::{Caller, Introduction};

/// The keys and the session number with which a client signs its requests.
pub struct Credentials {
    /// The public half of `key`, which no other client may ever have used.
    pub caller: Caller,
    /// The private key that signs requests.
    pub key: Box<dyn Signer + Send>,
    /// A statement, signed with the client's long-term key, that the per-connection key `caller` acts for the client.
    pub introduction: Introduction,
    /// The number of the caller's first session: the microseconds since 1970.
    pub session: SessionId,
}
