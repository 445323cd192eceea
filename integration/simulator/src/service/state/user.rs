//! The state of a client of the map.

use std::collections::{BTreeMap, BTreeSet};

use mod_smart::Time;
use service_protocol::client::{Client, Ticket};

use crate::queue::Place;
use crate::service::happening::Link;
use crate::service::map::{Operation, Value};

/// A program that uses the map.
pub(in crate::service) struct User {
    pub client: Client,
    pub link: Link,
    /// Its operations that have no result yet, and when they began.
    pub in_flight: BTreeMap<Ticket, (Operation, Time)>,
    /// When the last read and the last write began that have finished.
    pub finished: [Time; 2],
    /// The last value that it saw under each key, for its swaps.
    pub seen: BTreeMap<u64, Value>,
    /// The nodes whose present connection with it carries only the replies that it asks for.
    pub unsubscribed: BTreeSet<Place>,
    pub wake_at: Time,
}
