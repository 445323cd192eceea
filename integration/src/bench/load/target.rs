//! The network that a load is sent to.

use std::path::PathBuf;

/// How to reach a network, as which client, and which processes to measure.
#[derive(Clone, Debug)]
pub(in crate::bench) struct Target {
    /// Of a network of ours; unsigned requests need it.
    pub(in crate::bench) network_file: Option<PathBuf>,
    /// Where Broadcast and Deliver are served, `host:port`.
    pub(in crate::bench) endpoints: Vec<String>,
    /// The authority of their server certificates.
    pub(in crate::bench) tls_ca: PathBuf,
    /// The keys of the network, in cryptogen's layout.
    pub(in crate::bench) crypto: PathBuf,
    pub(in crate::bench) msp_dir: PathBuf,
    pub(in crate::bench) msp_id: String,
    /// The load is spread over all of them.
    pub(in crate::bench) channels: Vec<String>,
    /// Whose processor time is counted.
    pub(in crate::bench) processes: Vec<(String, u32)>,
}
