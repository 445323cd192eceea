//! Classifies a connection by its certificate, for the listener's admission control ([`replica_host::net::listener`]).
//!
//! The priority decides only which connection is evicted under load. A caller wrongly classed as a stranger still gets
//! in while there are few strangers, and [`crate::sessions`] then checks its rights.

use std::sync::Arc;

use block_store::group::link_keys_of;
use fabric_channel::Consenter;
use replica_host::net::listener::Priority;
use replica_host::tls::Spki;
use rustls_pki_types::CertificateDer;

use crate::sessions::SessionHost;

/// The priority of this certificate's owner in these groups.
#[must_use]
pub(crate) fn of_certificate(hosts: &[Arc<SessionHost>], certificate: &CertificateDer<'_>) -> Priority {
    let Ok(key) = Spki::of_owner(certificate) else { return Priority::Stranger };
    if hosts.iter().any(|host| host.keyring.is_member(&key) || is_consenter(host, &key)) {
        Priority::Member
    } else if hosts.iter().any(|host| host.keyring.admits(certificate)) {
        Priority::Client
    } else {
        Priority::Stranger
    }
}

/// Whether `key` belongs to a consenter of any of the group's channels. The new consenters of a moved channel are no
/// members of its former group, but read its blocks from them.
fn is_consenter(host: &SessionHost, key: &Spki) -> bool {
    let has_key = |consenter: &Consenter| link_keys_of(consenter).contains(key);
    host.channels.list().values().any(|joined| joined.served.config().consenters().iter().any(has_key))
}
