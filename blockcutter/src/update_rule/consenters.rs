//! The consenters of a configuration, each with its block signing identity as validated by that configuration's MSPs.

use fabric_channel::{ChannelConfig, Consenter, Identity, IdentityError};
use mod_smart::settings::{GroupSettings, PLAIN};
use mod_smart::{GroupId, ReplicaId, View, Voters};

use super::signers::Signers;

/// Some or all consenters of a configuration, each with the result of validating its block signing identity.
#[derive(Clone)]
pub struct ValidatedConsenters<'a> {
    pub config: &'a ChannelConfig,
    pub signers: &'a Signers,
    /// The group that the consenters form. `None` if they are too many for a group, which another check refuses.
    pub view: Option<View>,
    pub members: Vec<ValidatedConsenter<'a>>,
}

#[derive(Clone)]
pub struct ValidatedConsenter<'a> {
    pub consenter: &'a Consenter,
    pub replica: ReplicaId,
    /// The identity that signs this consenter's blocks. `None` while it is unknown. An error says why its signatures do
    /// not count.
    pub signer: Option<Result<Identity, String>>,
}

impl<'a> ValidatedConsenters<'a> {
    /// Validates the consenters with the plain group settings (Byzantine faults, equal weights), for use where the
    /// settings of the nodes are not known, or do not matter.
    pub fn plain(config: &'a ChannelConfig, signers: &'a Signers) -> Self {
        Self::new(config, signers, &PLAIN)
    }

    /// Validates each consenter's signer. `settings` decide the quorums, unless the configuration names its own
    /// settings.
    pub fn new(config: &'a ChannelConfig, signers: &'a Signers, settings: &GroupSettings) -> Self {
        let member = |(at, consenter)| ValidatedConsenter {
            consenter,
            replica: ReplicaId(at),
            signer: signer(config, signers, consenter),
        };
        let ids: Vec<u32> = config.consenters().iter().map(|consenter| consenter.id).collect();
        let settings = config.named_settings().map_or(settings, |named| named.group());
        // Quorums do not depend on the group's id, so any id will do.
        let view = settings.settle(&ids).in_force.view(GroupId([0; 32]), &ids).ok();
        Self { config, signers, view, members: (0..).zip(config.consenters()).map(member).collect() }
    }

    /// A copy with only the consenters that `signs` accepts. Quorums stay those of the whole group.
    pub fn only(&self, signs: impl Fn(&Consenter) -> bool) -> Self {
        let mut consenters = self.clone();
        consenters.members.retain(|member| signs(member.consenter));
        consenters
    }

    /// Whether these consenters are a quorum and can satisfy BlockValidation, assuming the best of signing identities
    /// that are unknown.
    pub fn can_certify(&self) -> bool {
        self.has_quorum() && self.signers_lacking() == Some(0)
    }

    /// Whether a block can get enough valid signatures with the consenters `ids`, but not without them.
    pub fn needs(&self, ids: &[u32]) -> bool {
        self.can_certify() && !self.only(|it| !ids.contains(&it.id)).can_certify()
    }

    /// Whether the consenters whose signing identities are valid or unknown are a quorum.
    pub fn has_quorum(&self) -> bool {
        let counting = self.members.iter().filter(|member| !matches!(member.signer, Some(Err(_))));
        self.view.as_ref().is_none_or(|view| view.is_quorum(counting.map(|member| member.replica).collect::<Voters>()))
    }

    /// How many signers BlockValidation needs beyond the valid and the unknown ones. `None` if no orderers would help.
    pub fn signers_lacking(&self) -> Option<usize> {
        let is_among = |msp_id: &str| self.config.is_orderer_msp(msp_id);
        let lacking = self.config.block_policy().policy().signers_lacking(&self.valid(), &is_among)?;
        Some(lacking.saturating_sub(self.unknown().count()))
    }

    /// The valid signers in the order of a block's signatures. Peers count an identity once.
    pub fn valid(&self) -> Vec<Identity> {
        let mut distinct = Vec::new();
        for identity in self.members.iter().filter_map(ValidatedConsenter::identity) {
            if !distinct.contains(identity) {
                distinct.push(identity.clone());
            }
        }
        distinct
    }

    pub fn invalid(&self) -> impl Iterator<Item = (&'a Consenter, &str)> {
        self.members
            .iter()
            .filter_map(|member| Some((member.consenter, member.signer.as_ref()?.as_ref().err()?.as_str())))
    }

    pub fn unknown(&self) -> impl Iterator<Item = &'a Consenter> {
        self.members.iter().filter(|member| member.signer.is_none()).map(|member| member.consenter)
    }

    /// The pairs of consenters that sign with the same identity, by their ids.
    pub fn shared_identities(&self) -> impl Iterator<Item = (u32, u32)> {
        self.members.iter().enumerate().filter_map(|(at, member)| {
            let identity = member.identity()?;
            let first = self.members[..at].iter().find(|first| first.identity() == Some(identity))?;
            Some((first.consenter.id, member.consenter.id))
        })
    }

    /// Whether one of these consenters has the same identifying (pinned) key as `other`.
    pub fn has(&self, other: &Consenter) -> bool {
        self.members.iter().any(|member| member.consenter.pinned_key() == other.pinned_key())
    }

    /// Whether the configuration names every consenter's signing identity, as type BFT does.
    pub fn is_bft(&self) -> bool {
        self.config.consenters().iter().all(|consenter| consenter.identity.is_some())
    }
}

impl ValidatedConsenter<'_> {
    pub fn identity(&self) -> Option<&Identity> {
        self.signer.as_ref()?.as_ref().ok()
    }
}

pub fn signer(config: &ChannelConfig, signers: &Signers, consenter: &Consenter) -> Option<Result<Identity, String>> {
    let identity = validate(config, &signers.of(consenter)?);
    // Without a consenter mapping (type etcdraft), nodes count only the signers of orderer organisations.
    Some(identity.and_then(|identity| match consenter.identity.is_some() || config.is_orderer_msp(identity.msp_id()) {
        true => Ok(identity),
        false => Err(format!("its MSP {} belongs to no orderer organisation", identity.msp_id())),
    }))
}

/// The identity in these bytes, if it is valid under the configuration and its signatures can verify.
pub fn validate(config: &ChannelConfig, serialized: &[u8]) -> Result<Identity, String> {
    let identity = config.msps().deserialise(serialized).map_err(|why| match why {
        // A member chooses the MSP's name, so escape and truncate it.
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

/// Names a consenter in messages, such as `consenter 3 at o3.example.com:7050`.
pub fn name(consenter: &Consenter) -> String {
    format!("consenter {} at {}", consenter.id, consenter.address())
}
