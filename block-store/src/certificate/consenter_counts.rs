//! Counts the consenters of each orderer organisation on an etcdraft channel, which names only their TLS certificates.

use std::collections::BTreeMap;

use fabric_channel::ChannelConfig;

/// For each orderer organisation, by MSP id, how many of its signers may count towards a block's certificate.
#[derive(Debug)]
pub struct ConsenterCounts(BTreeMap<String, usize>);

impl ConsenterCounts {
    /// Counts each consenter for the organisation that issued its TLS certificate.
    #[must_use]
    pub fn of(config: &ChannelConfig) -> Self {
        let organisations = || config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
        Self::by_issuers(config.consenters().iter().map(|consenter| {
            organisations().filter(|msp| msp.has_issued_tls(&consenter.server_tls_cert)).map(|msp| msp.id()).collect()
        }))
    }

    /// Counts the consenters of each organisation. Each item lists the MSPs that issued one consenter's TLS
    /// certificate. An organisation can list another's CA as its own, so consenters with several issuers raise a count
    /// only from zero to one.
    fn by_issuers<'a>(consenters: impl Iterator<Item = Vec<&'a str>>) -> Self {
        let mut counts = BTreeMap::new();
        for issuers in consenters {
            for issuer in &issuers {
                *counts.entry((*issuer).to_owned()).or_insert(0) += usize::from(issuers.len() == 1);
            }
        }
        Self(counts.into_iter().map(|(msp, alone)| (msp, alone.max(1))).collect())
    }

    /// Counts distinct block signers, given by their MSP ids, but no more for an organisation than it runs consenters.
    pub(super) fn consenters_counted<'a>(&self, signers: impl Iterator<Item = &'a str> + Clone) -> usize {
        self.0.iter().map(|(msp, counts)| signers.clone().filter(|it| it == msp).take(*counts).count()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_organisation_gains_no_seat_by_more_certificates_or_by_claiming_the_nodes_of_others() {
        let counts =
            ConsenterCounts::by_issuers([vec!["a"], vec!["a"], vec!["b", "malicious"], vec!["malicious"]].into_iter());
        let signers = [["a"; 3], ["malicious"; 3], ["a", "b", "malicious"], ["none"; 3]];
        assert_eq!(signers.map(|signers| counts.consenters_counted(signers.into_iter())), [2, 1, 3, 0]);
    }
}
