//! Counts a client's request in the metrics of its channel, or in those for unknown channels.

use std::ops::Deref;
use std::sync::Arc;

use crate::channels::Channel;
use crate::channels::traffic::{ChannelTraffic, Counters};

/// The metrics in which a client's request is counted: those of its channel, or the common ones for unknown channels.
#[derive(Clone, Debug)]
pub(crate) enum TrafficTarget {
    Channel(Arc<Channel>),
    Unknown(Arc<Counters>),
}

impl Deref for TrafficTarget {
    type Target = ChannelTraffic;

    fn deref(&self) -> &ChannelTraffic {
        match self {
            Self::Channel(channel) => channel.traffic(),
            Self::Unknown(counters) => counters.unknown_traffic(),
        }
    }
}

/// A Deliver request that is being served. It counts as failed unless `succeed` is called before it is dropped.
#[derive(Debug)]
pub(crate) struct CountedRequest {
    target: TrafficTarget,
    has_succeeded: bool,
}

impl CountedRequest {
    pub(crate) fn new(target: TrafficTarget) -> Self {
        target.on_deliver_request_received();
        Self { target, has_succeeded: false }
    }

    pub(crate) fn succeed(&mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for CountedRequest {
    fn drop(&mut self) {
        self.target.on_deliver_request_ended(self.has_succeeded);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channels::traffic::UNKNOWN;

    #[test]
    fn a_request_that_is_left_has_failed() {
        let counters = Arc::new(Counters::default());
        let request = || CountedRequest::new(TrafficTarget::Unknown(Arc::clone(&counters)));
        let mut served = request();
        served.succeed();
        drop((served, request()));
        let _open = request();
        let snapshot = counters.unknown_traffic().snapshot(UNKNOWN);
        let told = (snapshot.deliver_requests_received, snapshot.deliver_requests_succeeded);
        assert_eq!((told, snapshot.deliver_requests_failed), ((3, 1), 1));
    }
}
