//! Reports to the other members and to standalone frontends whether this node votes, and which channels it signs and
//! serves.

use std::collections::BTreeSet;

use channel_life::report::{FrontendReport, MemberReport};
use channel_life::serving::{Presence, ServingMonitor, Verdict};
use fabric_proto::ChannelId;
use frontend_shim::channels::{ChannelState, Outage};

use super::Health;
use crate::execution::joined::JoinedChannel;
use crate::groups::hosting::HostedGroup;
use crate::health::serving::Round;
use crate::runtime::hangs::hung_disk;
use crate::sessions::SessionHost;

impl Health {
    /// Updates the report that the other members read. A channel that has moved stays in the report,
    /// for the members that have not seen the move yet.
    pub(crate) fn report_to_members(&self, hosted: &HostedGroup) {
        let (host, status) = (&hosted.group.sessions, *hosted.group.replica.status.borrow());
        let (joined, can_sign) = (host.channels.list(), self.token_fault().is_none());
        let channels = || joined.iter().filter(|(_, it)| can_sign && would_sign(it)).map(|(id, _)| id.clone());
        let samples = joined.iter().filter_map(|(id, channel)| {
            Some((id.clone(), self.verdicts.samples.of(hosted.id(), id, &channel.ledger)?))
        });
        let away = hosted.presences().into_iter().filter(|(_, presence)| matches!(presence, Presence::Away(_)));
        // While a disk hangs, report all channels as unserved. An idle channel would still look healthy, and the others
        // would count on this node.
        let hangs = hung_disk().is_some();
        // Report a moving channel as unserved. Its last health check may be from before the move, and a consenter that
        // leaves must not conclude from it that the next group serves.
        let is_moving = |id: &ChannelId| self.table.ordered(id).is_some_and(|channel| channel.moved.borrow().is_some());
        let is_unserved = |id: &ChannelId| hangs || is_moving(id) || self.verdicts.last_verdict(id) != Verdict::Serving;
        host.keyring.reports().set_own(MemberReport {
            votes: !status.is_silent,
            delivered: status.delivered,
            signer: self.keys.serialised(),
            client_key: self.renewals.tls_keys.load().client_key(),
            channels: channels().collect(),
            samples: samples.collect(),
            unserved: channels().filter(is_unserved).collect(),
            unlinked: away.map(|(member, _)| member).collect(),
        });
        let Some(frontend) = &hosted.frontend else { return };
        for (member, report) in host.keyring.reports().all(hosted.me) {
            frontend.note_client_key(member, &report.client_key);
        }
    }
}

impl Round<'_> {
    pub(super) fn report_to_frontends(&self, hosted: &HostedGroup) {
        let host = &hosted.group.sessions;
        host.keyring.reports().set_for_frontends(FrontendReport {
            signer: self.health.keys.serialised(),
            client_key: self.health.renewals.tls_keys.load().client_key(),
            unserved: unserved_for_frontends(host, |id| {
                self.verdicts.get(id).is_some_and(ServingMonitor::warns_frontends)
            }),
            ..FrontendReport::default()
        });
    }
}

/// The channels for which frontends should not count on this node. This includes those whose requests are dropped
/// because the disk or the stored backlog is full, which the serving state does not show.
fn unserved_for_frontends(host: &SessionHost, judge_warns: impl Fn(&ChannelId) -> bool) -> BTreeSet<ChannelId> {
    let joined = host.channels.list();
    let (drops_requests, departures) = (!host.has_disk_space(), host.departures.load());
    let unserved = joined.iter().filter(|(id, channel)| {
        let is_here = *channel.open.borrow() && channel.moved.borrow().is_none();
        departures.is_followed(id) || host.spooled.is_full(id) || is_here && (drops_requests || judge_warns(id))
    });
    unserved.map(|(id, _)| id.clone()).collect()
}

fn would_sign(channel: &JoinedChannel) -> bool {
    let (served, heights) = (&channel.served, channel.served.heights());
    heights.stored >= heights.taken_up
        && !served.has_outage(Outage::RejectedIdentity)
        && served.state() != ChannelState::Errored
}

#[cfg(test)]
mod tests {
    use frontend_shim::channels::room::DiskShortage;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};
    use crate::execution::resubmission::SPOOLED_BYTES_MAX;

    #[tokio::test]
    async fn frontends_hear_of_a_full_disk_for_as_long_as_their_requests_are_dropped() {
        let world = World::new();
        let host = world.host(0, &world.ledger());
        let room = host.channels.list()[&channel()].served.room().clone();
        let is_told = || unserved_for_frontends(&host, |_| false).contains(&channel());
        for is_urgent in [false, true] {
            room.close(DiskShortage { reason: "full".to_owned(), is_urgent });
            assert_eq!(is_told(), is_urgent);
        }
        room.open();
        assert!(!is_told());
    }

    #[tokio::test]
    async fn frontends_hear_of_a_full_spool() {
        let world = World::new();
        let host = world.host(0, &world.ledger());
        for (number, is_told) in [(0, false), (1, true)] {
            host.spooled.insert(channel(), number, [number as u8; 32], SPOOLED_BYTES_MAX / 2);
            assert_eq!(unserved_for_frontends(&host, |_| false).contains(&channel()), is_told);
        }
    }
}
