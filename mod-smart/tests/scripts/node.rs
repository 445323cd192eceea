//! One replica on the stage, which puts its actions into words.

use bytes::Bytes;
use mod_smart::limits::STATE_CHUNK_BYTES;
use mod_smart::{Action, Digest, Event, Limits, Message, Recipients, Record, Replica, ReplicaId, Statement, View};

use crate::kit::disk::Disk;
use crate::kit::host::{self, Effect, digests, is_recipient};
use crate::scripts::notation::Notation;

/// A replica, its disk, and an application that remembers what it was given.
#[derive(Debug)]
pub struct Node {
    pub me: ReplicaId,
    pub replica: Option<Replica>,
    /// Every request delivered, in order.
    pub delivered: Vec<Digest>,
    /// Where the script wants this replica to crash.
    pub crash_at: Option<CrashAt>,
    view: View,
    disk: Disk,
    /// How many chunks the replica's state is padded to.
    chunks: usize,
}

/// A crash in the middle of what a replica does: right after, or right before, a record like this is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CrashAt {
    After(String),
    Before(String),
}

/// The result of performing a list of actions.
#[derive(Debug, Default)]
pub struct Performed {
    /// The effects in words, in order.
    pub effects: Vec<String>,
    /// The messages that the replica sends.
    pub sent: Vec<(Recipients, Message)>,
    /// The events that the replica gets at once: its own messages, and its host's answers.
    pub own: Vec<Event>,
}

impl Node {
    /// A replica at the beginning of its group's life.
    pub fn new(me: ReplicaId, view: &View, limits: &Limits, chunks: usize) -> Self {
        let replica = Some(Replica::new(me, view.clone(), limits.clone()));
        Self { me, replica, delivered: Vec::new(), crash_at: None, view: view.clone(), disk: Disk::default(), chunks }
    }

    /// Does what the replica wants done, first to last.
    pub fn perform(&mut self, actions: Vec<Action>, notation: &mut Notation) -> Performed {
        let mut done = Performed::default();
        let mut records = Vec::new();
        for action in actions {
            if let Action::Persist(record) = &action {
                let name = notation.record(record);
                let crash = self.crash_at.clone().filter(|at| name.starts_with(at.record()));
                if !matches!(crash, Some(CrashAt::Before(_))) {
                    self.perform_one(action, &mut done, notation);
                    records.push(name);
                }
                if crash.is_some() {
                    flush(&mut records, &mut done.effects);
                    self.crash();
                    done.effects.push("crash".to_owned());
                    done.own.clear();
                    return done;
                }
                continue;
            }
            flush(&mut records, &mut done.effects);
            self.perform_one(action, &mut done, notation);
        }
        flush(&mut records, &mut done.effects);
        done
    }

    fn perform_one(&mut self, action: Action, done: &mut Performed, notation: &mut Notation) {
        done.effects.extend(self.describe(&action, notation));
        match &action {
            Action::Deliver(decision) => self.delivered.extend(digests(&decision.requests)),
            Action::InstallState { application, .. } => self.delivered = decode_digests(application),
            Action::Sign(_, Statement::StopData(data)) => {
                let is_durable = self.disk.journal.contains(&Record::Entered(data.regency));
                assert!(is_durable, "{} signs before it is durable: {data:?}", self.me);
            }
            _ => {}
        }
        let snapshot = || encode_digests(&self.delivered, self.chunks).into();
        match host::perform(self.me, &self.view, &mut self.disk, action, snapshot) {
            Some(Effect::Send(to, message)) => self.send(to, message, done, notation),
            Some(Effect::Save(checkpoint, certificate)) => done.own.push(self.disk.save(checkpoint, certificate)),
            Some(Effect::Tell(event)) => done.own.push(event),
            None => {}
        }
    }

    /// The words for an action. Records and messages are described where they are written or sent.
    fn describe(&self, action: &Action, notation: &mut Notation) -> Option<String> {
        Some(match action {
            Action::Answer(_, digest, answer) => {
                format!("answer {}: {}", notation.request(*digest), format!("{answer:?}").to_lowercase())
            }
            Action::Deliver(decision) => {
                let left_out =
                    if decision.skipped > 0 { format!(", {} left out", decision.skipped) } else { String::new() };
                let requests = notation.requests(&digests(&decision.requests));
                format!("deliver i{} [{requests}]{left_out}", decision.instance)
            }
            Action::DeliverTentatively(tentative) => {
                let requests = notation.requests(&digests(&tentative.requests));
                format!("deliver i{} [{requests}] tentatively", tentative.instance)
            }
            Action::Retract => "take back what is tentative".to_owned(),
            Action::TakeCheckpoint { instance, .. } => format!("take a checkpoint after i{instance}"),
            Action::KeepStable(checkpoint) => format!("keep the certificate of checkpoint i{}", checkpoint.instance()),
            Action::Truncate(mark) => {
                let dropped = self.disk.journal.iter().position(|record| *record == Record::Mark(*mark))?;
                format!("forget the {dropped} records before MARK i{mark}")
            }
            Action::InstallState { checkpoint, .. } => {
                format!("install the state {} after i{}", notation.state(checkpoint.digest()), checkpoint.instance())
            }
            Action::Report(report) => format!("report {}: {}", report.replica, report.kind),
            _ => return None,
        })
    }

    fn send(&self, to: Recipients, message: Message, done: &mut Performed, notation: &mut Notation) {
        let name = notation.message(&message);
        if is_recipient(to, self.me, self.me) {
            done.own.push(Event::Message(message.clone().loop_back(self.me)));
        }
        if !matches!(message, Message::Status(_)) {
            let whom = if let Recipients::One(one) = to { one.to_string() } else { "*".to_owned() };
            done.effects.push(format!("-> {whom} {name}"));
        }
        done.sent.push((to, message));
    }

    /// Stops where it is: what is not in the journal or in a checkpoint is lost.
    pub fn crash(&mut self) {
        self.replica = None;
        self.crash_at = None;
    }

    /// Starts again from what the disk holds. The replica says again what it had said, in the actions returned.
    pub fn restart(&mut self, limits: &Limits) -> Vec<Action> {
        self.disk.check_encoding();
        self.delivered = self.disk.newest().map_or(Vec::new(), |newest| decode_digests(&newest.application));
        let (mut replayed, mut said) = (Vec::new(), Vec::new());
        self.replica = Some(self.disk.recover(self.me, &self.view, limits, &mut replayed).finish(&mut said));
        for action in replayed {
            if let Action::Deliver(decision) = action {
                self.delivered.extend(digests(&decision.requests));
            }
        }
        said
    }

    /// Starts again with an empty disk: it knows nothing of what it may have said.
    pub fn restart_empty(&mut self, limits: &Limits, nonce: u64) -> Vec<Action> {
        *self = Self::new(self.me, &self.view, limits, self.chunks);
        let mut said = Vec::new();
        self.replica = Some(self.disk.recover(self.me, &self.view, limits, &mut said).finish_silent(nonce, &mut said));
        said
    }
}

impl CrashAt {
    fn record(&self) -> &str {
        match self {
            Self::After(record) | Self::Before(record) => record,
        }
    }
}

/// Zeros fill what is left of the last chunk but one, so that a state has as many as wanted.
fn encode_digests(digests: &[Digest], chunks: usize) -> Bytes {
    let mut bytes: Vec<u8> = digests.iter().flat_map(|digest| digest.0).collect();
    bytes.resize(bytes.len().max((chunks - 1) * STATE_CHUNK_BYTES), 0);
    bytes.into()
}

fn decode_digests(bytes: &Bytes) -> Vec<Digest> {
    let digests = bytes.as_chunks().0.iter().copied().map(Digest);
    digests.take_while(|digest| *digest != Digest([0; 32])).collect()
}

/// Records that become durable with one write stand in one line.
fn flush(records: &mut Vec<String>, effects: &mut Vec<String>) {
    if !records.is_empty() {
        effects.push(format!("journal {}", std::mem::take(records).join(", ")));
    }
}
