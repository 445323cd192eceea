//! Ranks a connection by its TLS certificate, as a member's, a known frontend's or a stranger's, for the listener's
//! admission control ([`replica_host::net::listener`]).
//!
//! The priority decides only which connection is evicted under load. A caller wrongly classed as a stranger still gets
//! in while there are few strangers, and [`crate::sessions`] then checks its rights.

use std::sync::Arc;

use block_store::group::link_keys_of;
use fabric_channel::Consenter;
use replica_host::net::listener::Priority;
use replica_host::tls::Spki;
use rustls_pki_types::CertificateDer;

use super::host::SessionHost;

/// The rank of a connection with this TLS certificate: the highest that it has in any of the groups in `hosts`.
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

/// Whether `key` belongs to a consenter of any of the group's channels. That is more than the members: the new
/// consenters of a moved channel are no members of its former group, but fetch its blocks from that group.
fn is_consenter(host: &SessionHost, key: &Spki) -> bool {
    let has_key = |consenter: &Consenter| link_keys_of(consenter).contains(key);
    host.channels.list().values().any(|joined| joined.served.config().consenters().iter().any(has_key))
}
