//! Tests a service in one thread, without a network: see [`Circumstances`] and [`Trial`].

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::identity::{Caller, Peer, PublicKey};
use crate::membership::Membership;
use crate::service::{At, Service, State};

/// Makes the [`At`] of one operation after another, for calls of [`Service::execute`] in a test.
#[derive(Clone, Debug)]
pub struct Circumstances {
    peer: Peer,
    position: u64,
    micros: u64,
    seed: [u8; 32],
    membership: Membership,
}

impl Circumstances {
    /// A test context with four members and one client, at the start of the year 2030. The seed determines
    /// [`At::random`].
    ///
    /// # Panics
    /// Never: the membership is a constant.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let peer = Peer { caller: Caller([0; 32]), client: PublicKey([0; 32]) };
        let member = |it: crate::membership::MembershipBuilder, id: u8| {
            it.member(id.into(), format!("member{id}:7100"), PublicKey([id; 32]))
        };
        let membership = (1..=4).fold(Membership::builder("test").client(peer.client), member).build();
        let membership = membership.expect("four members with keys of their own are a membership");
        Self {
            peer,
            position: 0,
            micros: YEAR_2030_MICROS,
            seed: Sha256::digest(seed.to_be_bytes()).into(),
            membership,
        }
    }

    /// The next operations come from this connection of this client.
    pub const fn set_client(&mut self, client: PublicKey, caller: Caller) {
        self.peer = Peer { caller, client };
    }

    /// The next operations are executed by these members.
    pub fn set_membership(&mut self, membership: Membership) {
        self.membership = membership;
    }

    /// The time of the next operation.
    #[must_use]
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_micros(self.micros)
    }

    /// Lets time pass.
    pub const fn wait(&mut self, time: Duration) {
        self.micros += time.as_micros() as u64;
    }

    /// Advances to the next operation, and returns its context for [`Service::execute`].
    pub const fn at(&mut self) -> At<'_> {
        self.position += 1;
        At {
            peer: self.peer,
            position: self.position,
            micros: self.micros,
            seed: &self.seed,
            membership: &self.membership,
        }
    }
}

/// Runs three instances of a service as members would, and compares their results and snapshots.
///
/// Member 1 never stops. Member 2 is dropped and started again, at times that the seed chooses: it restores the last
/// checkpoint, and executes the operations since. Member 3 misses operations, and catches up from a checkpoint of
/// member 1. If the service has a [`Storage`](crate::service::Storage), member 2 keeps its disk, and member 3's disk is
/// filled from member 1.
pub struct Trial<S> {
    make: Box<dyn FnMut(u32) -> S>,
    steady: S,
    /// The service of the simulated member that is restarted now and then. `None` during a restart, so that the new
    /// instance can lock its files.
    restarting: Option<S>,
    lagging: S,
    /// Whether the simulated member that lags has missed an operation since its last checkpoint.
    lags: bool,
    checkpoint: State,
    journal: Vec<Executed>,
    circumstances: Circumstances,
}

struct Executed {
    operation: Bytes,
    before: Circumstances,
    result: Bytes,
}

/// Why members of a service would come to differ, or stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("member {member}, after operation {position}: {what}")]
pub struct Flaw {
    member: u32,
    position: u64,
    what: String,
}

impl<S: Service> Trial<S> {
    /// Creates the three instances. `make` builds the service of a member, numbered from 1 to 3, as that member's
    /// process would at each start.
    ///
    /// # Errors
    /// The initial states differ, or cannot be restored.
    pub fn new(seed: u64, mut make: impl FnMut(u32) -> S + 'static) -> Result<Self, Flaw> {
        let (mut steady, mut restarting, mut lagging) = (make(1), make(2), make(3));
        let checkpoint = steady.snapshot();
        for (member, service) in (1..).zip([&mut steady, &mut restarting, &mut lagging]) {
            let flaw = |what| Flaw { member, position: 0, what };
            compare(&checkpoint, service).and_then(|()| restore(&checkpoint, service)).map_err(flaw)?;
        }
        let (make, restarting, circumstances) = (Box::new(make), Some(restarting), Circumstances::new(seed));
        Ok(Self { make, steady, restarting, lagging, lags: false, checkpoint, journal: Vec::new(), circumstances })
    }

    /// The time, sender and membership of the next operation, which a test may change.
    pub const fn circumstances(&mut self) -> &mut Circumstances {
        &mut self.circumstances
    }

    /// Has the members execute an operation, and returns its result.
    ///
    /// # Errors
    /// A member has another result or snapshot than member 1, or cannot restore one.
    pub fn execute(&mut self, operation: impl Into<Bytes>) -> Result<Bytes, Flaw> {
        let (operation, before) = (operation.into(), self.circumstances.clone());
        let at = self.circumstances.at();
        let (result, [checkpoint, restart, lag, ..]) = (self.steady.execute(operation.clone(), &at), at.random());
        let executed = Executed { operation, before, result: result.clone() };
        self.lags |= lag < SELDOM;
        self.on_others(|service| executed.repeat(service))?;
        self.journal.push(executed);
        if checkpoint < SELDOM {
            self.take_checkpoint()?;
        }
        if restart < SELDOM {
            self.restart()?;
        }
        Ok(result)
    }

    /// Sends a query to the members that have executed all operations, and returns their answer.
    ///
    /// # Errors
    /// Their answers differ.
    pub fn query(&mut self, operation: impl Into<Bytes>) -> Result<Bytes, Flaw> {
        let operation = operation.into();
        let answer = self.steady.query(operation.clone());
        self.on_others(|service| alike("answer to a query", &answer, &service.query(operation.clone())))?;
        Ok(answer)
    }

    /// Ends the trial with a restart, a checkpoint, and a restart from that checkpoint, so that even a short trial
    /// covers each.
    ///
    /// # Errors
    /// A member has another result or snapshot than member 1, or cannot restore a snapshot.
    pub fn finish(mut self) -> Result<(), Flaw> {
        self.restart()?;
        self.take_checkpoint()?;
        self.restart()
    }

    fn take_checkpoint(&mut self) -> Result<(), Flaw> {
        let checkpoint = self.steady.snapshot();
        if std::mem::take(&mut self.lags) {
            let filled = fill(&mut self.steady, &mut self.lagging, &checkpoint);
            let filled = filled.map_err(|error| format!("its disk cannot be filled: {error}"));
            filled.and_then(|()| restore(&checkpoint, &mut self.lagging)).map_err(|what| self.flaw(3, what))?;
        }
        self.on_others(|service| compare(&checkpoint, service))?;
        (self.checkpoint, self.journal) = (checkpoint, Vec::new());
        Ok(())
    }

    fn restart(&mut self) -> Result<(), Flaw> {
        self.restarting = None;
        let service = self.restarting.insert((self.make)(2));
        let recovered = restore(&self.checkpoint, service);
        let recovered = recovered.and_then(|()| self.journal.iter().try_for_each(|executed| executed.repeat(service)));
        recovered.map_err(|what| self.flaw(2, format!("after a restart {what}")))
    }

    fn on_others(&mut self, mut check: impl FnMut(&mut S) -> Result<(), String>) -> Result<(), Flaw> {
        self.restarting.as_mut().map_or(Ok(()), &mut check).map_err(|what| self.flaw(2, what))?;
        if self.lags { Ok(()) } else { check(&mut self.lagging).map_err(|what| self.flaw(3, what)) }
    }

    const fn flaw(&self, member: u32, what: String) -> Flaw {
        Flaw { member, position: self.circumstances.position, what }
    }
}

impl<S> std::fmt::Debug for Trial<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trial").field("position", &self.circumstances.position).finish_non_exhaustive()
    }
}

impl Executed {
    fn repeat(&self, service: &mut impl Service) -> Result<(), String> {
        let result = service.execute(self.operation.clone(), &self.before.clone().at());
        alike(&format!("result of operation {}", self.before.position + 1), &self.result, &result)
    }
}

fn fill<S: Service>(source: &mut S, target: &mut S, checkpoint: &State) -> std::io::Result<()> {
    let Some((source, target)) = source.storage().zip(target.storage()) else { return Ok(()) };
    let (from, to) = (target.version(), target.version_of(checkpoint));
    if from >= to {
        return Ok(());
    }
    match source.changes(from, to)? {
        Some(mut changes) => target.apply(&mut changes),
        None => target.replace(&mut source.copy(to)?),
    }
}

fn restore(checkpoint: &State, service: &mut impl Service) -> Result<(), String> {
    service.restore(checkpoint.clone()).map_err(|cause| format!("it cannot restore a snapshot: {cause}"))?;
    compare(checkpoint, service).map_err(|_| "its snapshot is not the one that it has just restored".to_owned())
}

fn compare(checkpoint: &State, service: &impl Service) -> Result<(), String> {
    if service.snapshot() == *checkpoint {
        Ok(())
    } else {
        Err("its snapshot differs from that of member 1".to_owned())
    }
}

fn alike(what: &str, expected: &Bytes, found: &Bytes) -> Result<(), String> {
    let start = |bytes: &Bytes| bytes.slice(..bytes.len().min(200));
    if found == expected {
        return Ok(());
    }
    Err(format!("its {what} is {:?}, and that of member 1 is {:?}", start(found), start(expected)))
}

const YEAR_2030_MICROS: u64 = 1_893_456_000_000_000;

/// A random byte is below this value one time in eight: the chance of a checkpoint, a restart or a lag at each
/// operation.
const SELDOM: u8 = 32;
