//! The connection of a gateway to one orderer, reopened whenever it ends.

use std::sync::{Mutex, MutexGuard, PoisonError};

use orderer_node::client::{Answer, Call, Caller, CallerDriver, ClientError, Endpoint};
use tokio::time::sleep;

use super::shared::Shared;
use crate::loadgen::limits::{BROADCAST_TIMEOUT, CALLS_OPEN_MAX, RECONNECT_PAUSE};

pub(super) struct Link {
    endpoint: Endpoint,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    caller: Option<Caller>,
    begun: u64,
    ended: u64,
}

impl Link {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, state: Mutex::default() }
    }

    /// Makes one attempt to connect.
    pub(super) async fn connect(&self, shared: &Shared) -> Option<CallerDriver> {
        let (caller, driver) = Caller::connect(&self.endpoint).await.map_err(|error| shared.on_trouble(&error)).ok()?;
        self.state().caller = Some(caller);
        Some(driver)
    }

    /// Drives the connection and its successors. Never returns.
    pub(super) async fn maintain(&self, mut driver: Option<CallerDriver>, shared: &Shared) {
        loop {
            if let Some(driver) = driver {
                let why = tokio::select! {
                    why = driver.run() => why,
                    () = self.stalled() => self.closed("the orderer answers no call"),
                };
                self.state().caller = None;
                shared.on_reopened(&format!("the connection to {}", self.endpoint.name()), &why);
            }
            sleep(RECONNECT_PAUSE).await;
            driver = self.connect(shared).await;
        }
    }

    /// Makes one call. Without a connection it fails at once, as a gateway's does.
    pub(super) async fn call(&self, call: &Call) -> Result<Answer, ClientError> {
        let outcome = match self.begin() {
            Ok(caller) => caller.broadcast(call).await,
            Err(error) => {
                // In closed loop the next envelope is due at once, and must not starve the reconnection.
                tokio::task::yield_now().await;
                return Err(error);
            }
        };
        self.state().ended += 1;
        outcome
    }

    fn begin(&self) -> Result<Caller, ClientError> {
        let mut state = self.state();
        if state.begun - state.ended >= CALLS_OPEN_MAX {
            return Err(self.closed("too many calls are unanswered"));
        }
        let caller = state.caller.clone().ok_or_else(|| self.closed("not connected"))?;
        state.begun += 1;
        Ok(caller)
    }

    /// Returns when calls were open for a whole timeout and none ended. This replaces a timer for each call.
    async fn stalled(&self) {
        loop {
            let State { begun, ended, .. } = *self.state();
            sleep(BROADCAST_TIMEOUT).await;
            if begun > ended && self.state().ended == ended {
                return;
            }
        }
    }

    fn closed(&self, why: &str) -> ClientError {
        ClientError::Closed { endpoint: self.endpoint.name().to_owned(), why: why.to_owned() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
