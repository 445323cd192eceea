//! Checks that a renewed certificate works wherever the one in use does, before the process switches to it.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use fabric_channel::{Certificate, ChannelConfig, Consenter};
use frontend_shim::identity::signing::SigningIdentity;
use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls_pki_types::{CertificateDer, ServerName};

use super::authorities::path_in;
use super::{Audience, Credential, Renewals, file_of};
use crate::channel_table::entry::Entry;

/// The certificate in use, and the one that is to replace it.
#[derive(Clone, Copy)]
struct Change<'a> {
    old: &'a Certificate,
    new: &'a Certificate,
}

/// A channel of this process.
struct Joined {
    config: Arc<ChannelConfig>,
    /// Whether this node is a consenter of the channel.
    is_ordered: bool,
}

impl Renewals {
    /// Checks that switching from `old` to `new` cuts this process off from no channel. The error says why the switch
    /// has to wait, and for what. `new_file` is the whole chain in the file of a TLS certificate.
    pub(super) fn vet(
        &self,
        credential: &Credential,
        old: &Certificate,
        new: &Certificate,
        new_file: &[Certificate],
        now: SystemTime,
    ) -> Result<(), String> {
        let change = Change { old, new };
        check_dates(change, now)?;
        let has_new_key = old.spki_der() != new.spki_der();
        if has_new_key && credential.audience().is_none() {
            return Err(
                "it has another key, which makes this node another consenter and needs a config update and a restart \
                        (docs/consenters.md#replace-the-enrolment-key)"
                    .to_owned(),
            );
        }
        credential.audience().map_or(Ok(()), |audience| check_usage(change, audience))?;
        // A frontend cannot change its TLS client certificate while it runs, because nodes admit it by the certificate
        // with which it started.
        let is_frontend = !self.keys.may_vote || !self.hosting.relays.list().is_empty();
        if credential.audience() == Some(Audience::Dialled) && is_frontend {
            return Err("a frontend, or a node that serves a followed channel, shows it to nodes only after a restart"
                .to_owned());
        }
        self.joined_channels().iter().try_for_each(|Joined { config, is_ordered }| {
            let checked = match credential {
                Credential::Enrolment(msp) => {
                    let old = msp.identity().current();
                    let new = SigningIdentity::new(old.msp_id(), new.clone(), Arc::clone(old.key()));
                    self.keys.check_renewal(&old, &new, config, *is_ordered)
                }
                Credential::Tls(Audience::Http(_), _) => Ok(()),
                Credential::Tls(audience, identity) => {
                    let is_delegated = self.hosting.mesh_identity().delegated().is_some();
                    let links_depend_on_it = has_new_key && *audience != Audience::Clients;
                    check_authority(&file_of(identity), new_file, config)
                        .and_then(
                            |()| if *audience == Audience::Dialled { Ok(()) } else { check_names(change, config) },
                        )
                        .and_then(|()| {
                            if links_depend_on_it { check_new_key(config, *is_ordered, is_delegated) } else { Ok(()) }
                        })
                }
            };
            checked.map_err(|why| format!("channel {}: {why}", config.channel_id()))
        })?;
        // Hold a new TLS key back while a channel is neither ordered nor followed. It may be of type etcdraft, which
        // identifies this node by that key.
        let is_unsettled = |entry: &Entry| !matches!(entry, Entry::Consenter { .. } | Entry::Follower { .. });
        let is_for_links =
            matches!(credential.audience(), Some(Audience::Everybody | Audience::Members | Audience::Dialled));
        match self.table.entries().iter().find(|(_, entry)| has_new_key && is_for_links && is_unsettled(entry)) {
            Some((id, _)) => {
                Err(format!("it has another key, and channel {id} is not in service: wait, or restart the node"))
            }
            None => Ok(()),
        }
    }

    fn joined_channels(&self) -> Vec<Joined> {
        let (mut ordered, mut all) = (Vec::new(), Vec::new());
        for entry in self.table.entries().values() {
            match entry {
                Entry::Consenter { channel, .. } => ordered.push(Arc::clone(channel)),
                Entry::Follower { following, .. } => {
                    all.push(Joined { config: Arc::clone(&following.progress.config.borrow()), is_ordered: false });
                }
                _ => {}
            }
        }
        // Get these configurations after releasing the channel table, because they may have to be read from the ledger.
        all.extend(ordered.iter().map(|it| Joined { config: it.newest_config(), is_ordered: true }));
        all
    }
}

/// Why nobody who verifies this certificate accepts it now.
pub(super) fn date_fault(certificate: &Certificate, now: SystemTime) -> Option<String> {
    let (now, from, until) = (unix_s(now), certificate.not_before_unix_s(), certificate.not_after_unix_s());
    (!(from..=until).contains(&now)).then(|| format!("is valid only from {} until {}", time(from), time(until)))
}

pub(super) fn unix_s(time: SystemTime) -> i64 {
    i64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()).unwrap_or(i64::MAX)
}

pub(super) const fn time(seconds: i64) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds, nanos: 0 }
}

fn check_dates(Change { old, new }: Change<'_>, now: SystemTime) -> Result<(), String> {
    let now = unix_s(now);
    if now < new.not_before_unix_s() {
        return Err(format!("it is valid only from {} on, and will be used then", time(new.not_before_unix_s())));
    }
    if new.not_after_unix_s() <= now && new.not_after_unix_s() < old.not_after_unix_s() {
        return Err(format!("it has ended at {}: get another one", time(new.not_after_unix_s())));
    }
    Ok(())
}

fn check_usage(Change { old, new }: Change<'_>, audience: Audience) -> Result<(), String> {
    let (usage, has_it): (_, fn(&Certificate) -> bool) = match audience {
        Audience::Dialled => ("clientAuth", Certificate::may_authenticate_clients),
        _ => ("serverAuth", Certificate::may_authenticate_servers),
    };
    if has_it(old) && !has_it(new) {
        return Err(format!("it lacks the extended key usage {usage}: get one that has it"));
    }
    Ok(())
}

/// Refuses a new TLS certificate unless an organisation that vouches for the old one vouches for it too. `old` and
/// `new` are the whole chains in their files.
fn check_authority(old: &[Certificate], new: &[Certificate], config: &ChannelConfig) -> Result<(), String> {
    let (Some(old_leaf), Some(new_leaf)) = (old.first(), new.first()) else { return Ok(()) };
    let organisations = || config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
    // If the old certificate needed no intermediate from its file, the new one must not either: config updates and the
    // admission of frontends do not see those intermediates.
    let length = if organisations().any(|msp| msp.has_issued_tls(old_leaf)) { 1 } else { usize::MAX };
    // Peers trust an endpoint by the authorities of its own organisation.
    let owners: Vec<_> =
        organisations().filter(|msp| path_in(old).take(length).any(|it| msp.has_issued_tls(it))).collect();
    let is_vouched_for = owners.iter().any(|msp| path_in(new).take(length).any(|it| msp.has_issued_tls(it)));
    match owners.first().filter(|_| !is_vouched_for) {
        Some(msp) => {
            Err(format!("{} does not have its TLS authority {}: add that first", msp.id(), new_leaf.issuer_text()))
        }
        None => Ok(()),
    }
}

/// Refuses a new TLS certificate that lacks a host name of the channel for which the old one is valid. Peers and
/// followers verify the host that the configuration names.
fn check_names(Change { old, new }: Change<'_>, config: &ChannelConfig) -> Result<(), String> {
    let mut addresses = config.endpoints().map(str::to_owned).chain(config.consenters().iter().map(Consenter::address));
    let lost = addresses.find(|address| is_valid_for(old, address) && !is_valid_for(new, address));
    lost.map_or(Ok(()), |address| {
        Err(format!(
            "it is not valid for {address}: get one that is, or restart the node if that address is not its own"
        ))
    })
}

pub(super) fn is_valid_for(certificate: &Certificate, address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let der = CertificateDer::from(&certificate.der()[..]);
    let parsed = ParsedCertificate::try_from(&der).ok().zip(ServerName::try_from(host).ok());
    parsed.is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
}

/// Refuses a new TLS key unless the channel's links survive the switch without a restart. Running groups keep the key
/// with which they began, and can use another only if the enrolment key vouches for it.
fn check_new_key(config: &ChannelConfig, is_ordered: bool, is_delegated: bool) -> Result<(), String> {
    let why = if config.consenters().iter().any(|consenter| consenter.identity.is_none()) {
        "type etcdraft knows a consenter by that key, so name it in a config update first".to_owned()
    } else if is_ordered && !is_delegated {
        "the enrolment key could not vouch for a TLS key when this node started".to_owned()
    } else {
        return Ok(());
    };
    Err(format!(
        "it has another key, which needs a restart: {why} (docs/consenters.md#change-the-tls-key-or-the-address)"
    ))
}
