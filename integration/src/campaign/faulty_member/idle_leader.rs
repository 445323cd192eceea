//! A member that takes the lead by a false STATUS, and then only seems to work.
//!
//! After each pause it orders a *decoy*: an empty request of its own that it has just made. So decisions keep coming, and
//! each is quick. Whenever it does not lead, it asks for the lead again.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bytes::Bytes;
use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::message::Status;
use mod_smart::{Client, Decision, Event, InstanceId, Message, Regency, Request, RequestId, Sequence, SessionId};

use super::member::{Member, Tactic};
use crate::campaign::figures::Figures;

#[derive(Default)]
pub(super) struct IdleLeader {
    /// When the pause ends. None before the load.
    due: Option<Instant>,
    leads_since: Option<Instant>,
    tenures: Vec<Duration>,
    claims: u64,
    decoys: u64,
    decoys_ordered: usize,
    /// What else it has ordered after its first decoy. Before that, a SYNC may bind it to a batch.
    others_ordered: usize,
}

impl Tactic for IdleLeader {
    fn act(&mut self, member: &mut Member) -> anyhow::Result<()> {
        let (now, leads) = (Instant::now(), member.core.leader() == member.links.me);
        if !leads {
            self.tenures.extend(self.leads_since.take().map(|since| now - since));
        } else if self.leads_since.is_none() {
            (self.leads_since, self.due) = (Some(now), Some(now + PAUSE));
        }
        if self.due.is_some_and(|due| now >= due) {
            self.due = Some(now + PAUSE);
            if leads { self.order_decoy(member) } else { self.claim_lead(member) }
        }
        Ok(())
    }

    fn is_prepared(&self, member: &Member) -> bool {
        member.has_caught_up() && member.links.mesh.has_all_inbound_links()
    }

    fn on_load(&mut self) {
        self.due = Some(Instant::now() + PAUSE);
    }

    fn on_decision(&mut self, member: &Member, decision: &Decision) {
        if self.decoys == 0 || member.links.view.leader(Regency(decision.epoch.0)) != member.links.me {
            return;
        }
        let own = Client::Replica(member.links.me);
        let decoys = decision.requests.iter().filter(|request| request.value().id.client == own).count();
        self.decoys_ordered += decoys;
        self.others_ordered += decision.requests.len() - decoys;
    }

    fn prove(&self, _: &Member, figures: &mut Figures) -> anyhow::Result<()> {
        let Self { claims, decoys, decoys_ordered, others_ordered, .. } = *self;
        figures.note("false STATUS sent", claims.to_string());
        figures.note_times("deposed after", &self.tenures);
        figures.note(
            "ordered under its lead",
            format!("{decoys_ordered} of {decoys} decoys, {others_ordered} other requests"),
        );
        // The second comes later than a silent leader is replaced.
        ensure!(decoys_ordered >= 2, "the decoys have not kept it in the lead; the machine may be too busy");
        ensure!(others_ordered == 0, "it has ordered requests of others");
        Ok(())
    }
}

impl IdleLeader {
    /// Pretends to wait for its readmission, and names the next regency that it would lead.
    fn claim_lead(&mut self, member: &Member) {
        let regency = member.core.regency();
        let mut wants = regency.next();
        while member.links.view.leader(wants) != member.links.me {
            wants = wants.next();
        }
        self.claims += 1;
        member.tell_others(&Message::Status(Status {
            regency,
            delivered: member.core.delivered(),
            is_proposed: false,
            is_synced: true,
            wants,
            is_silent: true,
            accept_time: 0,
            stable: InstanceId(0),
        }));
    }

    fn order_decoy(&mut self, member: &mut Member) {
        self.decoys += 1;
        let id =
            RequestId { client: Client::Replica(member.links.me), session: SESSION, sequence: Sequence(self.decoys) };
        let decoy = Request { id, body: Bytes::new() }.seal(member.links.view.group(), &member.links.vote_key);
        member.tell_others(&Message::Bodies(vec![decoy.clone()]));
        member.handle(Event::Request(decoy));
    }
}

/// Below twice the request timeout.
const PAUSE: Duration = Duration::from_millis(700);
/// Later than any session of the node whose place it has taken.
const SESSION: SessionId = SessionId(SESSION_LEAP_MAX);
