//! Why clients, peers and nodes refuse a TLS certificate that is in use.
//!
//! A running node does not switch to such a certificate, but a starting node uses whatever its files hold. Other nodes
//! do not notice, because they pin its key.

use std::sync::Arc;
use std::time::SystemTime;

use fabric_channel::{Certificate, ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use frontend_shim::channels::Channel;
use frontend_shim::status::Counters;

use super::vetting::{date_fault, is_valid_for, time, unix_s};
use super::{Audience, Renewals, authorities, file_of};

impl Renewals {
    /// The TLS certificate that peers see, and what follows it in its file.
    pub(super) fn chain_for_peers(&self) -> Vec<Certificate> {
        self.shown_to_peers.get().map(|(_, shown)| file_of(shown)).unwrap_or_default()
    }

    /// The channels whose peers refuse this node's TLS certificate because its authority has expired.
    pub(crate) fn expired_authorities(&self) -> Vec<(ChannelId, String)> {
        let (shown, now) = (self.chain_for_peers(), unix_s(SystemTime::now()));
        let expired = |channel: &Arc<Channel>| {
            let end = authorities::refused_from(&channel.config(), &shown).filter(|end| *end < now)?;
            let why = format!(
                "the authority of this node's TLS certificate has expired at {}, so peers refuse it: replace that \
                 (docs/consenters.md#revoke-a-certificate-or-replace-an-authority)",
                time(end)
            );
            Some((channel.id().clone(), why))
        };
        self.channels.list().iter().filter(|_| self.hosting.collects()).filter_map(expired).collect()
    }

    /// Why the consenters would refuse the TLS client certificate of a process that relays to them. Its open sessions
    /// last, so only their next restart would cut the process off.
    pub(crate) fn distrust_of_nodes(&self, config: &ChannelConfig) -> Option<String> {
        let shown = Certificate::from_der(self.hosting.mesh_identity().certificate()).ok()?;
        let is_members = config.consenters().iter().any(|it| it.client_tls_cert.spki_der() == shown.spki_der());
        let end = Some(shown.not_after_unix_s()).filter(|end| *end < unix_s(SystemTime::now()) && !is_members)?;
        Some(format!(
            "its TLS client certificate has expired at {}, so nodes refuse its next sessions: renew it, and restart",
            time(end)
        ))
    }

    /// Why every client refuses this node's TLS certificate, whatever address and authorities the client uses.
    pub(crate) fn distrust_of_clients(&self) -> Option<String> {
        let shown = self.chain_for_peers().into_iter().next().filter(|_| self.hosting.collects())?;
        let (fault, remedy) = match date_fault(&shown, SystemTime::now()) {
            Some(fault) => (fault, "renew it, or correct the clock"),
            None if shown.may_authenticate_servers() => return None,
            None => ("lacks the usage serverAuth".to_owned(), "renew it"),
        };
        Some(format!("this node's TLS certificate {fault}, so peers refuse it: {remedy}"))
    }

    /// Why peers refuse every listener of a standalone frontend, whatever authorities they have.
    pub(crate) fn lack_of_server_usage(&self) -> Option<String> {
        let is_unfit = |file: &[Certificate]| file.first().is_some_and(|it| !it.may_authenticate_servers());
        self.are_all_listeners(is_unfit).then(|| NO_SERVER_USAGE.to_owned())
    }

    /// Why the peers of this channel refuse every listener of a standalone frontend. A missing authority counts only
    /// until a peer has connected, because a proxy may show peers another certificate.
    pub(crate) fn distrust_of_listeners(&self, config: &ChannelConfig, counters: &Counters) -> Option<String> {
        let is_foreign = |file: &[Certificate]| !file.is_empty() && !has_authority(config, file);
        self.lack_of_server_usage().or_else(|| {
            let remedy = "correct General.TLS.Certificate or BFT.Listeners, or add that authority to the channel";
            (!counters.has_admitted_peer() && self.are_all_listeners(is_foreign))
                .then(|| format!("{NO_AUTHORITY}: {remedy}"))
        })
    }

    /// Does `is_so` hold for the certificate chains of all listeners of a standalone frontend? False at a node, and at
    /// a frontend with a Unix socket or a plain port for clients.
    fn are_all_listeners(&self, is_so: impl Fn(&[Certificate]) -> bool) -> bool {
        let shown = self.shown_on_tcp.get().filter(|shown| !shown.is_empty());
        shown.is_some_and(|shown| shown.iter().all(|identity| is_so(&file_of(identity))))
    }

    /// Do peers and other nodes connect to the same listener? If the cluster has its own port, a proxy may show peers
    /// another certificate than this node's.
    pub(crate) fn has_one_listener(&self) -> bool {
        matches!(self.shown_to_peers.get(), Some((Audience::Everybody, _)))
    }

    /// Why peers refuse this node's TLS certificate, if the channel names another one for this consenter.
    pub(crate) fn distrust_of_peers(&self, config: &ChannelConfig, us: &Consenter) -> Option<String> {
        let (file, address) = (self.chain_at_endpoint(config, us)?, us.address());
        let shown = file.first().filter(|shown| shown.der()[..] != us.server_tls_cert.der()[..])?;
        if !has_authority(config, &file) {
            return Some(format!("{NO_AUTHORITY}: {CORRECT}, or add that authority to the channel"));
        }
        // If the certificate in the channel's configuration is not valid for this address either, peers must know this
        // node by another name, so nothing is reported.
        let has_lost_name =
            self.has_one_listener() && is_valid_for(&us.server_tls_cert, &address) && !is_valid_for(shown, &address);
        has_lost_name
            .then(|| format!("this node's TLS certificate is not valid for {address}, so peers refuse it: {CORRECT}"))
    }

    /// Set if no orderer organisation has the authority of this node's TLS certificate, even if the channel names that
    /// certificate. An update can take the authority from several nodes at once, and the next update must still reach
    /// them. So this finding takes no node from its clients.
    pub(crate) fn lost_authority(&self, config: &ChannelConfig, us: &Consenter) -> Option<String> {
        let file = self.chain_at_endpoint(config, us).filter(|_| self.has_one_listener() && self.hosting.collects())?;
        (!has_authority(config, &file)).then(|| {
            format!("{NO_AUTHORITY}: add that authority to the channel, or get a certificate of one that it has")
        })
    }

    /// Like [`Self::distrust_of_peers`], but only if this node's own files are at fault. If the certificate in the
    /// channel's configuration lacks an authority too, an update has removed that authority, or peers trust one of
    /// their own.
    pub(crate) fn distrust_of_files(&self, config: &ChannelConfig, us: &Consenter) -> Option<String> {
        let why = self.distrust_of_peers(config, us)?;
        let named = std::slice::from_ref(&us.server_tls_cert);
        (has_authority(config, named) || has_authority(config, &self.chain_for_peers())).then_some(why)
    }

    /// The TLS chain that peers see at this node, if the channel has an endpoint that leads here: the consenter's
    /// address or, with a separate cluster port, any endpoint on its host.
    fn chain_at_endpoint(&self, config: &ChannelConfig, us: &Consenter) -> Option<Vec<Certificate>> {
        let address = us.address();
        let is_ours = |endpoint: &str| match self.has_one_listener() {
            true => endpoint == address,
            false => self.hosting.collects() && host_of(endpoint) == host_of(&address),
        };
        config.endpoints().any(is_ours).then(|| self.chain_for_peers()).filter(|file| !file.is_empty())
    }
}

fn has_authority(config: &ChannelConfig, file: &[Certificate]) -> bool {
    let organisations = || config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
    authorities::path_in(file).any(|certificate| organisations().any(|msp| msp.has_issued_tls(certificate)))
}

fn host_of(address: &str) -> Option<String> {
    Some(address.rsplit_once(':')?.0.to_ascii_lowercase())
}

const NO_AUTHORITY: &str =
    "no orderer organisation has the authority of this node's TLS certificate, so peers refuse it";

const NO_SERVER_USAGE: &str = "this frontend's TLS certificate lacks the usage serverAuth, so peers refuse it: correct \
                               General.TLS.Certificate, which may be swapped with General.Cluster.ClientCertificate";

const CORRECT: &str = "correct General.TLS.Certificate";
