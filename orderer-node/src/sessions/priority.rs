//! What the owner of a certificate is to this node, before it has said anything: so it is given a place among the connections of frontends
//! and of readers of blocks ([`replica_host::net::listener`]).
//!
//! This decides who gives way when there are many, and nothing else. Whoever is taken for a stranger by mistake still comes in as long
//! as there are few of them, and is judged by what it says: [`crate::sessions`], [`crate::channels::catch_up`].

use std::sync::Arc;

use replica_host::net::listener::Priority;
use replica_host::tls::Spki;
use rustls_pki_types::CertificateDer;

use crate::sessions::SessionHost;

/// What the owner of this certificate is to these groups.
#[must_use]
pub(crate) fn of_certificate(hosts: &[Arc<SessionHost>], certificate: &CertificateDer<'_>) -> Priority {
    let Ok(key) = Spki::of_certificate(certificate) else { return Priority::Stranger };
    if hosts.iter().any(|host| host.keyring.is_member(&key) || is_consenter(host, &key)) {
        Priority::Member
    } else if hosts.iter().any(|host| host.keyring.admits(certificate)) {
        Priority::Client
    } else {
        Priority::Stranger
    }
}

/// The consenters of a channel that has moved read its blocks from the members of its former group.
fn is_consenter(host: &SessionHost, key: &Spki) -> bool {
    host.channels.list().values().any(|joined| {
        let config = joined.served.config();
        let certificates = config.consenters().iter().flat_map(|it| [&it.client_tls_cert, &it.server_tls_cert]);
        certificates.into_iter().any(|certificate| certificate.spki_der() == key.der())
    })
}
