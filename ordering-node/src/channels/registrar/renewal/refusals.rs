//! Why clients and peers refuse the TLS certificate that is in use.
//!
//! A renewal holds such a certificate back, but a start takes it. Other nodes do not notice, because they pin its key.

use std::time::SystemTime;

use fabric_channel::{Certificate, ChannelConfig, Consenter};

use super::Audience;
use super::vetting::{date_fault, is_valid_for};
use crate::channels::registrar::Inner;

impl Inner {
    pub(super) fn certificate_for_peers(&self) -> Option<Certificate> {
        Certificate::from_der(self.renewals.shown_to_peers.get()?.1.current().certificate()).ok()
    }

    /// What makes every client refuse it, whatever address and authorities that goes by.
    pub(in crate::channels::registrar) fn distrust_of_clients(&self) -> Option<String> {
        let shown = self.certificate_for_peers().filter(|_| self.hosting.collects())?;
        let (fault, remedy) = match date_fault(&shown, SystemTime::now()) {
            Some(fault) => (fault, "renew it, or correct the clock"),
            None if shown.may_authenticate_servers() => return None,
            None => ("lacks the usage serverAuth".to_owned(), "renew it"),
        };
        Some(format!("this node's TLS certificate {fault}, so peers refuse it: {remedy}"))
    }

    /// For peers that dial this consenter's address. A certificate that the channel names is the guard's concern.
    pub(in crate::channels::registrar) fn distrust_of_peers(
        &self,
        config: &ChannelConfig,
        us: &Consenter,
    ) -> Option<String> {
        let (_, shown) = self.renewals.shown_to_peers.get().filter(|(audience, _)| *audience == Audience::Everybody)?;
        let (shown, address) = (shown.current(), us.address());
        if shown.certificate()[..] == us.server_tls_cert.der()[..] || config.endpoints().all(|it| it != address) {
            return None;
        }
        // The file may have an intermediate that the channel lacks. A root in it proves nothing, nor does a leftover.
        let file: Vec<_> = shown.chain().iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
        let intermediates = || file.iter().skip(1).filter(|it| it.issuer_text() != it.subject_text());
        let issuer = |child: &&Certificate| intermediates().find(|it| it.subject_text() == child.issuer_text());
        let mut chain = std::iter::successors(file.first(), issuer).take(file.len());
        let organisations = || config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
        if !chain.any(|certificate| organisations().any(|msp| msp.has_issued_tls(certificate))) {
            return Some(format!(
                "no orderer organisation has the authority of this node's TLS certificate, so peers refuse it: {CORRECT}, \
                 or add that authority to the channel"
            ));
        }
        // Where the named one lacks the address too, peers know this node by another name.
        let has_lost_name = is_valid_for(&us.server_tls_cert, &address) && !is_valid_for(file.first()?, &address);
        has_lost_name
            .then(|| format!("this node's TLS certificate is not valid for {address}, so peers refuse it: {CORRECT}"))
    }
}

const CORRECT: &str = "correct General.TLS.Certificate (node.toml: tls.certificate)";
