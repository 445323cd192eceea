//! Shields the process from a token that fails or hangs.
//!
//! Calls run on the token's own threads, and a caller waits for a bounded time. After a failed signature all callers
//! get that failure at once, and only a background thread probes the token, until it signs again. That thread also
//! probes an idle token, so that the readiness check shows a failure before the next block needs a signature.
//!
//! A vendor's library cleans up when the process exits, and may crash if another thread calls it then, or ends after
//! having called it. The exit status would be lost, and with it the signal that a PIN must not be tried again.

use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use fabric_channel::PublicKey;
use replica_host::work_pool::ongoing::Ongoing;
use replica_host::work_pool::threads::WorkThreads;

use super::device::{Device, Secret, SecretSource};
use super::error::{Cause, TokenError};
use super::pkcs11::Pkcs11Key;
use super::settings::TokenSettings;

/// A private key in a token. Its methods block the thread, but never for long.
pub struct TokenKey {
    shared: Arc<Shared>,
    /// The only lasting strong reference to the device. So the thread that drops the key is the one that closes the
    /// device's sessions.
    _device: Arc<dyn Device>,
}

struct Shared {
    label: String,
    device: Weak<dyn Device>,
    /// The threads that call the token. They never end, because the vendor's library may crash when one does.
    threads: ManuallyDrop<WorkThreads>,
    times: Times,
    /// How many calls to the token are queued or running, including those whose callers have timed out.
    calls: Arc<AtomicUsize>,
    /// The calls that have reached the token and have not returned, with their start times, to detect a hang.
    ongoing: Arc<Ongoing<()>>,
    is_closed: AtomicBool,
    health: Mutex<Health>,
}

struct Health {
    failure: Option<Cause>,
    asked: Instant,
}

#[derive(Clone, Copy)]
struct Times {
    call_max: Duration,
    /// The interval between probes of a token that has failed.
    retry: Duration,
    /// A working token is probed after this long without a signature.
    idle: Duration,
    /// A call that has lasted this long is taken to hang for good.
    hang: Duration,
}

impl TokenKey {
    /// Logs in to the token, finds the private key of `public`, and verifies one signature of it. Its threads last as
    /// long as the process, so open a token once.
    pub fn open(settings: &TokenSettings, public: &PublicKey) -> Result<Self, TokenError> {
        let given = (settings.clone(), public.clone());
        let opened = on_permanent_thread(OPEN_TIME_MAX, move || Pkcs11Key::open(given.0, given.1));
        let device = opened.map_err(|cause| TokenError { label: settings.label.clone(), cause })?;
        Self::over(&settings.label, device)
    }

    /// Makes a `TokenKey` from any [`Device`], such as a simulated token.
    ///
    /// # Errors
    /// The system cannot start threads.
    pub fn over(label: &str, device: impl Device) -> Result<Self, TokenError> {
        Self::start(label, Arc::new(device), TIMES)
    }

    fn start(label: &str, device: Arc<dyn Device>, times: Times) -> Result<Self, TokenError> {
        let failed = |error| TokenError { label: label.to_owned(), cause: no_thread(error) };
        let shared = Arc::new(Shared {
            label: label.to_owned(),
            threads: ManuallyDrop::new(WorkThreads::start("token", device.sessions()).map_err(failed)?),
            device: Arc::downgrade(&device),
            times,
            calls: Arc::default(),
            ongoing: Arc::default(),
            is_closed: AtomicBool::new(false),
            health: Mutex::new(Health { failure: None, asked: Instant::now() }),
        });
        let probed = Arc::downgrade(&shared);
        thread::Builder::new().name("token-probe".to_owned()).spawn(move || probe(&probed, times)).map_err(failed)?;
        Ok(Self { shared, _device: device })
    }

    #[must_use]
    pub fn label(&self) -> &str {
        &self.shared.label
    }

    /// How many signatures the token makes at the same time.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.shared.threads.count()
    }

    /// Why the token does not sign at present. Does not block.
    #[must_use]
    pub fn failure(&self) -> Option<TokenError> {
        self.shared.health().failure.clone().map(|cause| self.shared.named(cause))
    }

    /// Whether the token is failing and a call to it has hung for minutes. Only a restart ends such a call, and the
    /// library cannot be initialised again until the call has ended.
    pub(crate) fn hangs(&self) -> bool {
        self.failure().is_some()
            && self.shared.ongoing.oldest().is_some_and(|((), lasted)| lasted >= self.shared.times.hang)
    }

    /// Refuses further calls, and waits briefly for those in progress. Dropping the key does so too.
    pub fn close(&self) {
        self.shared.close();
        tracing::info!(token = self.shared.label, "the PKCS#11 token is closed");
    }

    /// Tests whether the token would store a secret, and leaves nothing behind.
    pub fn probe_storage(&self) -> Result<(), TokenError> {
        let probe = |device: &dyn Device| device.probe_storage();
        self.shared.call(probe).map_err(|cause| self.shared.named(cause))
    }

    pub(in crate::identity) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TokenError> {
        self.failure().map_or_else(|| self.shared.sign(message), Err)
    }

    pub(in crate::identity) fn secret(&self, label: &[u8]) -> Result<Secret, TokenError> {
        let label = label.to_vec();
        self.shared.call(move |device| device.secret(&label)).map_err(|cause| self.shared.named(cause))
    }

    /// Stores a secret in the token unless it is stored already. A derived secret is stored too if possible, because
    /// the token may stop deriving.
    pub(in crate::identity) fn keep_secret(&self, label: &[u8], secret: &Secret) -> Result<(), TokenError> {
        if secret.origin == SecretSource::Kept {
            return Ok(());
        }
        let (label, value) = (label.to_vec(), secret.value);
        match self.shared.call(move |device| device.store_secret(&label, value)) {
            Err(Cause::NotKept { .. } | Cause::NoDataObjects(_)) if secret.origin == SecretSource::Derived => Ok(()),
            stored => stored.map_err(|cause| self.shared.named(cause)),
        }
    }
}

impl Drop for TokenKey {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Shared {
    fn close(&self) {
        if self.is_closed.swap(true, Ordering::SeqCst) {
            return;
        }
        let since = Instant::now();
        while self.calls.load(Ordering::SeqCst) > 0 && since.elapsed() < CLOSE_TIME_MAX {
            thread::sleep(Duration::from_millis(1));
        }
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TokenError> {
        let message = message.to_vec();
        let signed = self.call(move |device| device.sign(&message));
        if !self.is_closed.load(Ordering::SeqCst) {
            self.note(signed.as_ref().err());
        }
        signed.map_err(|cause| self.named(cause))
    }

    fn note(&self, failure: Option<&Cause>) {
        let now = Health { failure: failure.cloned(), asked: Instant::now() };
        let before = std::mem::replace(&mut *self.health(), now).failure;
        match failure {
            _ if before.as_ref() == failure => {}
            Some(cause) => tracing::error!(token = self.label, "the PKCS#11 token does not sign: {cause}"),
            None => tracing::info!(token = self.label, "the PKCS#11 token signs again"),
        }
    }

    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Device) -> Result<T, Cause> + Send + 'static,
    ) -> Result<T, Cause> {
        let silent = Cause::Silent(self.times.call_max);
        let counted = Counted::among(&self.calls);
        if self.is_closed.load(Ordering::SeqCst) {
            return Err(Cause::Failed("the process is stopping".to_owned()));
        }
        if self.calls.load(Ordering::SeqCst) > CALLS_MAX {
            return Err(silent);
        }
        let ((done, result), device) = (mpsc::channel(), Weak::clone(&self.device));
        let (deadline, ongoing) = (Instant::now() + self.times.call_max, Arc::clone(&self.ongoing));
        self.threads.spawn(move || {
            let _counted = counted;
            if let Some(device) = device.upgrade().filter(|_| Instant::now() < deadline) {
                drop(done.send(ongoing.during((), || work(&*device))));
            }
        });
        result.recv_timeout(self.times.call_max).unwrap_or(Err(silent))
    }

    fn named(&self, cause: Cause) -> TokenError {
        TokenError { label: self.label.clone(), cause }
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A guard that counts one pending call to the token until it is dropped.
struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn among(calls: &Arc<AtomicUsize>) -> Self {
        calls.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(calls))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Runs `work` once on a new thread, and waits for it at most `time_max`. The thread never ends: that would run the
/// library's per-thread cleanup, which may hang or race with the exit of the process.
fn on_permanent_thread<T: Send + 'static>(
    time_max: Duration,
    work: impl FnOnce() -> Result<T, Cause> + Send + 'static,
) -> Result<T, Cause> {
    let (done, result) = mpsc::channel();
    let lasting = move || {
        drop(done.send(work()));
        loop {
            thread::park();
        }
    };
    thread::Builder::new().name("token-open".to_owned()).spawn(lasting).map_err(no_thread)?;
    result.recv_timeout(time_max).unwrap_or(Err(Cause::Silent(time_max)))
}

/// Asks a failed or idle token for a signature from time to time, until the key is dropped.
fn probe(shared: &Weak<Shared>, times: Times) {
    loop {
        thread::sleep(times.retry);
        let Some(shared) = shared.upgrade() else { return };
        let is_due = {
            let health = shared.health();
            health.failure.is_some() || health.asked.elapsed() >= times.idle
        };
        if is_due {
            drop(shared.sign(super::pkcs11::PROBE));
        }
    }
}

fn no_thread(error: std::io::Error) -> Cause {
    Cause::Failed(format!("cannot start its threads: {error}"))
}

const TIMES: Times = Times {
    call_max: Duration::from_secs(5),
    retry: Duration::from_secs(1),
    idle: Duration::from_secs(10),
    hang: Duration::from_secs(300),
};

/// How long opening a token may take. The library of a networked token connects and authenticates when it is
/// initialised.
const OPEN_TIME_MAX: Duration = Duration::from_secs(60);

const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);

/// The most calls to the token that may be pending, which bounds their queue while the token hangs. Fewer threads than
/// this can wait for the token, so the other pending calls are abandoned probes, whose messages are short.
const CALLS_MAX: usize = 1024;

#[cfg(test)]
mod tests;
