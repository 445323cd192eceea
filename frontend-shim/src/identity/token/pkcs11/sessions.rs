//! The pool of logged-in sessions with one token.
//!
//! Sessions are opened as they are needed. A call that fails is repeated once in a new session, which covers a token
//! that has restarted or logged the user out. If that fails too, the library is initialised again, because many
//! libraries notice in no other way that a token is back.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::object::ObjectHandle;
use cryptoki::session::{Session, UserType};
use cryptoki::slot::{Limit, Slot};
use cryptoki::types::AuthPin;

use crate::identity::token::device::SESSIONS_MAX;
use crate::identity::token::error::Cause;
use crate::identity::token::settings::TokenSettings;

pub(super) struct Sessions {
    library: Pkcs11,
    settings: TokenSettings,
    /// Whether this pool has initialised the PKCS#11 library. If another part of the process did, that part may be
    /// using the library, so the pool must not finalise it.
    owns_library: bool,
    count_max: usize,
    idle: Mutex<Vec<Connection>>,
    returned: Condvar,
    /// The token's refusal of the PIN, if any. The lock is held during a login, so that a wrong PIN is tried only once.
    refused_pin: Mutex<Option<Cause>>,
}

/// A logged-in session with its handle of the private key.
struct Connection {
    session: Session,
    key: ObjectHandle,
    generation: u64,
}

/// Counts how often a PKCS#11 library was initialised again, which invalidates its sessions. It is read-locked during
/// every call, because a library must not be finalised while a thread is in it.
static GENERATION: RwLock<u64> = RwLock::new(0);

impl Sessions {
    /// Loads the library and finds the token.
    pub(super) fn open(settings: TokenSettings) -> Result<Self, Cause> {
        let _generation = GENERATION.read().unwrap_or_else(PoisonError::into_inner);
        let library = Pkcs11::new(&settings.library).map_err(|error| match error {
            Error::LibraryLoading(error) => Cause::Library(error.to_string()),
            error => Cause::Library(format!("{}: {}", settings.library.display(), Cause::from(error))),
        })?;
        // Leak a handle, so that the vendor's library is never unloaded: it may have threads of its own.
        std::mem::forget(library.clone());
        let owns_library = match initialise(&library) {
            Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => false,
            initialised => initialised.map(|()| true)?,
        };
        let count_max = match library.get_token_info(find_slot(&library, &settings.label)?)?.max_session_count() {
            // Leave one session free for storing a secret.
            Limit::Max(count) => count.saturating_sub(1).clamp(1, SESSIONS_MAX as u64) as usize,
            Limit::Infinite | Limit::Unavailable => SESSIONS_MAX,
        };
        let (idle, returned, refused_pin) = Default::default();
        Ok(Self { library, settings, owns_library, count_max, idle, returned, refused_pin })
    }

    pub(super) const fn count_max(&self) -> usize {
        self.count_max
    }

    /// Runs `work` in a logged-in session. `find` looks the private key up when a new session is opened. After a
    /// transient failure, `work` is tried once more.
    pub(super) fn run<T>(
        &self,
        find: impl Fn(&Session) -> Result<ObjectHandle, Cause>,
        work: impl Fn(&Session, ObjectHandle) -> Result<T, Cause>,
    ) -> Result<T, Cause> {
        let attempt = || {
            let generation = GENERATION.read().unwrap_or_else(PoisonError::into_inner);
            let connection = self.take(*generation, &find)?;
            let result = work(&connection.session, connection.key);
            if matches!(result, Err(Cause::Failed(_) | Cause::WrongKey(_))) {
                // The call has failed, so its session is closed. Close the idle sessions too, because the token has
                // probably ended them as well.
                let ended = std::mem::take(&mut *self.idle());
                drop(ended);
            } else {
                self.idle().push(connection);
                self.returned.notify_one();
            }
            result
        };
        match attempt() {
            Err(cause) if cause.is_transient() => attempt().inspect_err(|_| self.initialise_again()),
            result => result,
        }
    }

    /// Opens a read-write session, which may create objects. Call this only inside [`Self::run`], because the new
    /// session relies on that session's login.
    pub(super) fn open_writable(&self) -> Result<Session, Cause> {
        Ok(self.library.open_rw_session(find_slot(&self.library, &self.settings.label)?)?)
    }

    fn take(
        &self,
        generation: u64,
        find: impl Fn(&Session) -> Result<ObjectHandle, Cause>,
    ) -> Result<Connection, Cause> {
        let mut idle = self.idle();
        // Forget sessions from before the library was initialised again, without closing them. Finalising has closed
        // them, and their handles may name other sessions.
        idle.extract_if(.., |connection| connection.generation != generation).for_each(std::mem::forget);
        if let Some(connection) = idle.pop() {
            return Ok(connection);
        }
        drop(idle);
        let session = match self.open_session(find_slot(&self.library, &self.settings.label)?) {
            // The token has no session left, because other processes use it too. Wait until one of this pool's sessions
            // becomes idle.
            Err(error @ Error::Pkcs11(RvError::SessionCount, _)) => {
                let waited = self.returned.wait_timeout_while(self.idle(), SESSION_WAIT_MAX, |idle| idle.is_empty());
                return waited.unwrap_or_else(PoisonError::into_inner).0.pop().ok_or_else(|| error.into());
            }
            session => session?,
        };
        self.log_in(&session)?;
        Ok(Connection { key: find(&session)?, session, generation })
    }

    /// Opens a read-only session, or else a read-write one. Some libraries have only the read-write sessions that
    /// Fabric uses, and no standard error code says so.
    fn open_session(&self, slot: Slot) -> Result<Session, Error> {
        self.library.open_ro_session(slot).or_else(|error| match error {
            Error::Pkcs11(RvError::SessionCount, _) => Err(error),
            _ => self.library.open_rw_session(slot),
        })
    }

    fn log_in(&self, session: &Session) -> Result<(), Cause> {
        let mut refused = self.refused_pin.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cause) = &*refused {
            return Err(cause.clone());
        }
        match session.login(UserType::User, Some(&AuthPin::from(self.settings.pin.expose()))) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(()),
            Err(Error::Pkcs11(code @ (RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange), _)) => {
                Err(refused.insert(Cause::Pin(format!("{code:?}"))).clone())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Finalises the library and initialises it again. Does nothing while another call is in progress; the next failure
    /// tries again.
    fn initialise_again(&self) {
        let Some(mut generation) = self.owns_library.then(|| GENERATION.try_write().ok()).flatten() else { return };
        *generation += 1;
        // Ignore errors: a library that failed to initialise fails the next call to the token.
        drop(self.library.clone().finalize());
        drop(initialise(&self.library));
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn initialise(library: &Pkcs11) -> Result<(), Error> {
    library.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
}

/// Finds the token's slot by its label, because a token may be in another slot after it was disconnected. A slot that
/// does not answer is skipped, as in Fabric.
fn find_slot(library: &Pkcs11, label: &str) -> Result<Slot, Cause> {
    let mut others = Vec::new();
    for slot in library.get_slots_with_token()? {
        match library.get_token_info(slot) {
            Ok(token) if token.label() == label => return Ok(slot),
            Ok(token) if token.token_initialized() => others.push(token.label().to_owned()),
            Ok(_) | Err(_) => {}
        }
    }
    Err(Cause::NoToken(others))
}

const SESSION_WAIT_MAX: Duration = Duration::from_secs(2);
