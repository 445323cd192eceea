//! The clients of one site: a `loadgen` process that sends to the site's frontend.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use super::network::ClientSite;
use crate::child_load::ChildLoad;

/// What to send, and for how long.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoadPlan {
    /// Envelopes per second; without it one after the other.
    pub(super) rate_per_s: Option<u32>,
    pub(super) payload_bytes: u32,
    pub(super) seconds: u64,
    pub(super) warmup_s: u64,
    pub(super) tick_ms: u64,
}

impl LoadPlan {
    /// Starts the load of one site; `folder` takes what it writes.
    ///
    /// # Errors
    /// It cannot be started.
    pub(super) fn start(&self, client: &ClientSite, folder: &Path) -> anyhow::Result<ChildLoad> {
        let pace = self.rate_per_s.map_or(("--outstanding", 1), |rate| ("--rate", rate));
        let options: [(&str, OsString); 10] = [
            ("--endpoint", (&client.address).into()),
            ("--msp-id", (&client.msp_id).into()),
            ("--channel", (&client.channel).into()),
            ("--tls-ca", (&client.tls_ca).into()),
            ("--msp-dir", (&client.msp_dir).into()),
            ("--size", self.payload_bytes.to_string().into()),
            ("--for", self.seconds.to_string().into()),
            ("--warmup", self.warmup_s.to_string().into()),
            ("--tick-ms", self.tick_ms.to_string().into()),
            (pace.0, pace.1.to_string().into()),
        ];
        let arguments: Vec<OsString> = options.into_iter().flat_map(|(name, value)| [name.into(), value]).collect();
        ChildLoad::start(&client.name, &arguments, folder, Duration::from_secs(self.seconds + self.warmup_s) + TIMEOUT)
    }
}

/// To sign beforehand, and for what is on its way in the end.
const TIMEOUT: Duration = Duration::from_secs(120);
