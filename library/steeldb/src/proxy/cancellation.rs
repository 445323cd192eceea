//! Tracks whether the application has asked, on another connection, to cancel what a connection is doing.
//!
//! A request can come at any moment, even while no replica runs a statement. So it stays in force until the
//! connection's next batch of messages.

use std::sync::Arc;

use tokio::sync::watch;

use super::group::{Group, random};
use crate::protocol::Report;

pub struct Cancellation {
    group: Arc<Group>,
    /// The secret that a CancelRequest for this connection must carry.
    pub key: u64,
    is_requested: watch::Sender<bool>,
}

impl Cancellation {
    pub fn new(group: Arc<Group>) -> Self {
        // Clear the top bit: the first half of the cancellation key serves as the process id, which drivers keep in a
        // signed int4.
        let (key, is_requested) = (u64::from_be_bytes(random()) >> 1, watch::Sender::new(false));
        group.cancellations().insert(key, is_requested.clone());
        Self { group, key, is_requested }
    }

    pub fn request(group: &Group, key: u64) {
        if let Some(is_requested) = group.cancellations().get(&key) {
            is_requested.send_replace(true);
        }
    }

    pub fn clear(&self) {
        self.is_requested.send_replace(false);
    }

    pub fn check(&self) -> Result<(), Report> {
        if *self.is_requested.borrow() { Err(cancelled()) } else { Ok(()) }
    }

    /// Waits for a request to cancel, and returns the error for the cancelled statement.
    pub async fn requested(&self) -> Report {
        _ = self.is_requested.subscribe().wait_for(|is_requested| *is_requested).await;
        cancelled()
    }
}

impl Drop for Cancellation {
    fn drop(&mut self) {
        self.group.cancellations().remove(&self.key);
    }
}

fn cancelled() -> Report {
    Report::new("57014", "canceling statement due to user request")
}
