//! The consenters of a configuration, each with its signer as that configuration validates it.

use fabric_channel::{ChannelConfig, Consenter, Identity, IdentityError};
use mod_smart::settings::{GroupSettings, PLAIN};
use mod_smart::{GroupId, ReplicaId, View, Voters};

use super::Known;
use crate::Signers;

/// Some or all consenters of a configuration.
#[derive(Clone)]
pub(super) struct Roll<'a> {
    pub(super) config: &'a ChannelConfig,
    pub(super) signers: &'a Signers,
    /// None if the consenters are too many for a group, for which they are refused elsewhere.
    pub(super) view: Option<View>,
    pub(super) seats: Vec<Seat<'a>>,
}

#[derive(Clone)]
pub(super) struct Seat<'a> {
    pub(super) consenter: &'a Consenter,
    pub(super) replica: ReplicaId,
    /// None while it is unknown. The error says why its signatures do not count.
    pub(super) signer: Option<Result<Identity, String>>,
}

impl<'a> Roll<'a> {
    pub(super) fn call(config: &'a ChannelConfig, known: Known<'a>) -> Self {
        Self::under(config, known.signers, known.settings)
    }

    /// The same where the settings of the nodes are not known, or do not matter.
    pub(super) fn plain(config: &'a ChannelConfig, signers: &'a Signers) -> Self {
        Self::under(config, signers, &PLAIN)
    }

    fn under(config: &'a ChannelConfig, signers: &'a Signers, settings: &GroupSettings) -> Self {
        let seat =
            |(at, consenter)| Seat { consenter, replica: ReplicaId(at), signer: signer(config, signers, consenter) };
        let ids: Vec<u32> = config.consenters().iter().map(|consenter| consenter.id).collect();
        let settings = config.named_settings().map_or(settings, |named| named.group());
        // Quorums do not depend on the id.
        let view = settings.settle(&ids).in_force.view(GroupId([0; 32]), &ids).ok();
        Self { config, signers, view, seats: (0..).zip(config.consenters()).map(seat).collect() }
    }

    /// The same as if the others did not sign.
    pub(super) fn only(&self, signs: impl Fn(&Consenter) -> bool) -> Self {
        let mut roll = self.clone();
        roll.seats.retain(|seat| signs(seat.consenter));
        roll
    }

    /// Whether they can certify a block, if the unknown signers are the right ones.
    pub(super) fn can_certify(&self) -> bool {
        self.has_quorum() && self.signers_lacking() == Some(0)
    }

    /// Whether they can certify a block with these, and the others are not enough: no quorum, or too few for the policy.
    pub(super) fn needs(&self, ids: &[u32]) -> bool {
        self.can_certify() && !self.only(|it| !ids.contains(&it.id)).can_certify()
    }

    /// Whether those whose signers are valid or unknown are a quorum.
    pub(super) fn has_quorum(&self) -> bool {
        let counting = self.seats.iter().filter(|seat| !matches!(seat.signer, Some(Err(_))));
        self.view.as_ref().is_none_or(|view| view.is_quorum(counting.map(|seat| seat.replica).collect::<Voters>()))
    }

    /// How many signers BlockValidation needs beyond the valid and the unknown ones. None if no orderers would help.
    pub(super) fn signers_lacking(&self) -> Option<usize> {
        let is_among = |msp_id: &str| self.config.is_orderer_msp(msp_id);
        let lacking = self.config.block_policy().policy().signers_lacking(&self.valid(), &is_among)?;
        Some(lacking.saturating_sub(self.unknown().count()))
    }

    /// The valid signers in the order of a block's signatures. Peers count an identity once.
    pub(super) fn valid(&self) -> Vec<Identity> {
        let mut distinct = Vec::new();
        for identity in self.seats.iter().filter_map(Seat::identity) {
            if !distinct.contains(identity) {
                distinct.push(identity.clone());
            }
        }
        distinct
    }

    pub(super) fn invalid(&self) -> impl Iterator<Item = (&'a Consenter, &str)> {
        self.seats.iter().filter_map(|seat| Some((seat.consenter, seat.signer.as_ref()?.as_ref().err()?.as_str())))
    }

    pub(super) fn unknown(&self) -> impl Iterator<Item = &'a Consenter> {
        self.seats.iter().filter(|seat| seat.signer.is_none()).map(|seat| seat.consenter)
    }

    /// Each consenter that signs as an earlier one does, after that one.
    pub(super) fn twins(&self) -> impl Iterator<Item = (u32, u32)> {
        self.seats.iter().enumerate().filter_map(|(at, seat)| {
            let identity = seat.identity()?;
            let first = self.seats[..at].iter().find(|first| first.identity() == Some(identity))?;
            Some((first.consenter.id, seat.consenter.id))
        })
    }

    /// Whether a consenter has the pinned key of this one.
    pub(super) fn has(&self, other: &Consenter) -> bool {
        self.seats.iter().any(|seat| seat.consenter.pinned_key() == other.pinned_key())
    }

    /// Whether the configuration names the signers.
    pub(super) fn is_bft(&self) -> bool {
        self.config.consenters().iter().all(|consenter| consenter.identity.is_some())
    }
}

impl Seat<'_> {
    pub(super) fn identity(&self) -> Option<&Identity> {
        self.signer.as_ref()?.as_ref().ok()
    }
}

pub(super) fn signer(
    config: &ChannelConfig,
    signers: &Signers,
    consenter: &Consenter,
) -> Option<Result<Identity, String>> {
    let identity = validate(config, &signers.of(consenter)?);
    // Without a mapping, nodes count only the signers of orderer organisations.
    Some(identity.and_then(|identity| match consenter.identity.is_some() || config.is_orderer_msp(identity.msp_id()) {
        true => Ok(identity),
        false => Err(format!("its MSP {} belongs to no orderer organisation", identity.msp_id())),
    }))
}

/// The identity in these bytes, if it is valid under the configuration and its signatures can verify.
pub(super) fn validate(config: &ChannelConfig, serialized: &[u8]) -> Result<Identity, String> {
    let identity = config.msps().deserialise(serialized).map_err(|why| match why {
        // A member chooses that name.
        IdentityError::UnknownMsp(id) => {
            format!("its MSP {:.64} is not defined on the channel", id.escape_debug().to_string())
        }
        why => format!("its identity is not accepted: {why}"),
    })?;
    identity.validity().map_err(|why| format!("its certificate is not valid in MSP {}: {why}", identity.msp_id()))?;
    if !identity.verifies_usual_signatures() {
        return Err(format!(
            "its signatures do not verify until MSP {} has the signature_hash_family SHA2",
            identity.msp_id()
        ));
    }
    Ok(identity)
}

/// `consenter 3 at o3.example.com:7050`.
pub(crate) fn name(consenter: &Consenter) -> String {
    format!("consenter {} at {}", consenter.id, consenter.address())
}
