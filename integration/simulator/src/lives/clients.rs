//! Frontends: they send a request to every member, and acknowledge it when enough hold it.

use std::rc::Rc;
use std::time::Duration;

use blockcutter::{Command, command};
use fabric_proto::{ChannelId, Envelope};
use frontend_client::dispatch::Amount;
use mod_smart::{Client, Event, FrontendId, ReplicaId, Request, RequestId, Sequence, SessionId, Voters};

use super::chain::Route;
use super::state::memory::Role;
use super::state::submission::Submission;
use super::{Happening, HostedId, World};
use crate::keys::Key;
use crate::queue::Place;

impl World {
    /// The path of a node's own frontend, while the channel is open there.
    pub(super) fn route(&self, place: Place, id: &ChannelId) -> Option<Route> {
        let Role::Ordering { group, .. } = self.role(place, id)? else { return None };
        let (hosted_id, newest) = ((place, *group), self.ledger(place, id).newest?);
        self.hosted(hosted_id)?.channels.get(id).filter(|channel| channel.is_open && !channel.has_moved)?;
        let base = self.state(hosted_id)?.rules.closings().base(id);
        (newest.era.group.id() == *group).then(|| Route { era: Rc::clone(&newest.era), base })
    }

    /// Returns the number of the submission.
    pub(super) fn submit(&mut self, route: &Route, command: Command) -> u64 {
        let (number, mut frontend) = (self.next_number(), FrontendId([0; 32]));
        frontend.0[..8].copy_from_slice(&number.to_le_bytes());
        let id = RequestId {
            client: Client::Frontend(frontend),
            session: SessionId(self.now.0 / 1000 + 1),
            sequence: Sequence(1),
        };
        let request = Request { id, body: command::encode(std::slice::from_ref(&command)) };
        let request = request.seal(route.era.group.id(), &Key::frontend(frontend));
        let (era, deadline) = (Rc::clone(&route.era), self.now.after(Duration::from_secs(10)));
        self.submissions
            .insert(number, Submission { era, command, request, frontend_at: None, holders: Voters::NONE, deadline });
        self.send_submission(number);
        number
    }

    /// None while the frontend waits.
    pub(super) fn is_acknowledged(&self, number: u64) -> Option<bool> {
        let submission = self.submissions.get(&number)?;
        let is_acknowledged = submission.era.group.view().can_acknowledge(submission.holders);
        (is_acknowledged || self.now > submission.deadline).then_some(is_acknowledged)
    }

    pub(super) fn send_submission(&mut self, number: u64) {
        let Some(submission) = self.submissions.get(&number).filter(|it| self.now <= it.deadline) else { return };
        let (era, holders) = (Rc::clone(&submission.era), submission.holders);
        for place in era.members().filter(|it| era.replica_at(*it).is_some_and(|it| !holders.contains(it))) {
            self.after_delay(Happening::Request((place, era.group.id()), number));
        }
        self.queue.after(self.now, Duration::from_secs(1), Happening::Resend(number));
    }

    /// Whether a node's own frontend has made this submission, and cannot reach this member.
    pub(super) fn lacks_session(&self, number: u64, member: Place) -> bool {
        self.submissions.get(&number).and_then(|it| it.frontend_at).is_some_and(|place| !self.reaches(place, member))
    }

    pub(super) fn take_request(&mut self, hosted_id: HostedId, number: u64) {
        self.knock(hosted_id);
        let (Some(submission), Some(hosted), Some(state)) =
            (self.submissions.get(&number), self.hosted(hosted_id), self.state(hosted_id))
        else {
            return;
        };
        let (Command::Envelopes { channel, sequence, .. } | Command::Config { channel, sequence, .. }) =
            &submission.command
        else {
            return;
        };
        let is_deserted = !hosted.channels.is_empty() && hosted.channels.values().all(|channel| channel.has_moved);
        let is_followed =
            |id: &ChannelId| self.process(hosted_id.0).is_some_and(|it| it.life.departures().is_followed(id));
        let passes_on = |id: &ChannelId| {
            let last = state.tip(id).filter(|_| hosted.channels.contains_key(id) && !is_followed(id));
            last.is_some_and(|last| self.ledger(hosted_id.0, id).search_after(last.number).covers_new_envelopes())
        };
        let has_left =
            |id: &ChannelId| self.process(hosted_id.0).is_some_and(|it| it.life.departures().has(id, hosted_id.1));
        if is_deserted || !state.rules.can_carry(&submission.command, has_left, passes_on) {
            self.count("requests that a node could not carry");
        } else if state.rules.has_reached(channel, *sequence) {
            let (request, channel) = (submission.request.clone(), channel.clone());
            if let Command::Envelopes { envelopes, .. } = &submission.command {
                let of_others = envelopes.iter().filter(|_| submission.frontend_at != Some(hosted_id.0));
                let digests: Vec<_> = of_others.map(|envelope| Envelope::digest_of(envelope)).collect();
                let (digest, amount) = (request.digest(), Amount::one(request.bytes().len()));
                self.dispatch(hosted_id, |dispatcher, now, exits| {
                    dispatcher.on_request(digest, &channel, amount, &digests, now, exits)
                });
            }
            self.work(hosted_id, [Event::Request(request)].into());
        }
    }

    pub(super) fn on_held(&mut self, client: Client, holder: ReplicaId) {
        let Client::Frontend(FrontendId([a, b, c, d, e, f, g, h, ..])) = client else { return };
        let number = u64::from_le_bytes([a, b, c, d, e, f, g, h]);
        let Some(submission) = self.submissions.get_mut(&number).filter(|it| self.now <= it.deadline) else { return };
        submission.holders = submission.holders.iter().chain([holder]).collect();
        if let Command::Envelopes { envelopes, .. } = &submission.command
            && submission.era.group.view().can_acknowledge(submission.holders)
        {
            envelopes.clone().iter().for_each(|envelope| self.on_acknowledged(envelope));
        }
    }
}
