//! A follower that sends empty requests under ever new names.
//!
//! Each name that is ordered evicts a client and raises the floor of all sessions. The frontends are idle until they have
//! been evicted, so they must get new sessions in while the floor rises.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::{Client, Decision, FrontendId, GroupId, Message, Request, RequestId, Sealed, Sequence, SessionId};
use replica_host::keys::frontend::FrontendKey;

use super::member::{Member, Tactic};
use crate::campaign::figures::Figures;

#[derive(Default)]
pub(super) struct NameFlood {
    since: Option<Instant>,
    /// The next names, the lowest last.
    keys: Vec<FrontendKey>,
    sent: BTreeSet<Client>,
    ordered: usize,
    ordered_before_load: usize,
    /// The true frontends that came back with a session above the flood's floor.
    renewed: BTreeSet<FrontendId>,
}

impl Tactic for NameFlood {
    fn act(&mut self, member: &mut Member) -> anyhow::Result<()> {
        let due = (self.since.get_or_insert_with(Instant::now).elapsed().as_secs_f64() * NAMES_PER_S) as usize;
        let requests =
            (self.sent.len()..due).take(NAMES_PER_MESSAGE_MAX).map(|_| self.request(member.links.view.group()));
        let requests = requests.collect::<anyhow::Result<Vec<_>>>()?;
        if !requests.is_empty() {
            member.tell_others(&Message::Bodies(requests));
        }
        Ok(())
    }

    /// Once a name of the flood is evicted, so is every client that has been idle since it began.
    fn is_prepared(&self, member: &Member) -> bool {
        member.core.lowest_session(Client::Frontend(FrontendId([0; 32]))) > FIRST_SESSION
    }

    fn on_load(&mut self) {
        self.ordered_before_load = self.ordered;
    }

    fn on_decision(&mut self, _: &Member, decision: &Decision) {
        for id in decision.requests.iter().map(|request| request.value().id) {
            if self.sent.contains(&id.client) {
                self.ordered += 1;
            } else if let Client::Frontend(frontend) = id.client
                && id.session > FIRST_SESSION
            {
                self.renewed.insert(frontend);
            }
        }
    }

    fn prove(&self, member: &Member, figures: &mut Figures) -> anyhow::Result<()> {
        let rate = self.sent.len() as f64 / self.since.context("nothing was sent")?.elapsed().as_secs_f64();
        let (before, later) = (self.ordered_before_load, self.ordered - self.ordered_before_load);
        figures.note("names sent", format!("{} to each node, {rate:.0} a second", self.sent.len()));
        figures.note("names ordered", format!("{before} before the load, {later} under it"));
        figures.note("frontends evicted and back", self.renewed.len().to_string());
        ensure!(rate > 0.95 * NAMES_PER_S, "the flood was too slow");
        for link in member.links.mesh.counters() {
            let has_carried =
                link.connected && link.links == 1 && 20 * (link.dropped + link.queued_frames) < link.frames_out;
            ensure!(has_carried, "a link has not carried the flood: {link:?}");
        }
        ensure!(later > 0, "no name was ordered under the load");
        ensure!(!self.renewed.is_empty(), "no frontend needed a new session");
        Ok(())
    }
}

impl NameFlood {
    fn request(&mut self, group: GroupId) -> anyhow::Result<Sealed<Request>> {
        if self.keys.is_empty() {
            self.keys = (0..KEYS_AT_ONCE).map(|_| FrontendKey::generate()).collect::<Result<_, _>>()?;
            // The clients of one instance are evicted in the order of their names. So the floor rises with each.
            self.keys.sort_by_key(|key| Reverse(key.id()));
        }
        let key = self.keys.pop().context("keys have just been made")?;
        let session = SessionId(FIRST_SESSION.0 + SESSION_STEP * self.sent.len() as u64);
        let id = RequestId { client: Client::Frontend(key.id()), session, sequence: Sequence(1) };
        self.sent.insert(id.client);
        Ok(Request { id, body: Bytes::new() }.seal(group, &key))
    }
}

const NAMES_PER_S: f64 = 500.0;
const NAMES_PER_MESSAGE_MAX: usize = 100;
const KEYS_AT_ONCE: usize = 2048;
/// Ahead of every clock, and not beyond what nodes accept.
const FIRST_SESSION: SessionId = SessionId(SESSION_LEAP_MAX);
const SESSION_STEP: u64 = 100;
