//! Decides an operator's next step in a disaster recovery, after `gather` has put the node's state into a shared
//! folder.
//!
//! The operators' shared folder proves nothing. A forged folder can only make a step wait or refuse, because each step
//! checks for itself what it signs or stores.

use std::collections::BTreeSet;

/// What the folder that operators share in a disaster recovery shows of one channel. Consenters are named by their ids.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// This node's consenter id. `None` if it only follows the channel.
    pub me: Option<u32>,
    /// The consenters whose operators have run `gather`, the first step of a disaster recovery.
    pub gathered: BTreeSet<u32>,
    /// The consenters whose operators have not run `gather`, and that this operator has not declared absent.
    pub missing: BTreeSet<u32>,
    /// Whether enough administrators have signed the config update for the recovery block.
    pub is_authorised: bool,
    /// Whether a recovery block has been proposed that fits all the blocks gathered from the consenters.
    pub is_proposed: bool,
    /// The consenters that have signed the proposed recovery block.
    pub signed: BTreeSet<u32>,
    /// Whether the signatures on the proposed recovery block are enough to certify it.
    pub is_certified: bool,
}

/// A step that one node's operator takes in a disaster recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Make the recovery block.
    Propose,
    /// Give up the old group, and sign the recovery block.
    Sign,
    /// Store the recovery block.
    Apply,
}

/// What other operators or administrators have to do before this operator's next step in a disaster recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The operators of these consenters have yet to run `gather`. Their nodes may hold blocks that nobody else has.
    Gathering(BTreeSet<u32>),
    /// Administrators have yet to sign the config update for the recovery block.
    Authorisation,
    /// This consenter has yet to propose the recovery block. `None` if no consenter has run `gather`.
    Proposal(Option<u32>),
    /// Some of these consenters have yet to sign the recovery block.
    Signatures(BTreeSet<u32>),
}

impl Progress {
    /// The step that is due for this channel alone, or what others have to do first.
    pub fn due(&self) -> Result<Step, Awaited> {
        // Once the recovery block is certified, apply it without signing: the other nodes may be running again, and a
        // node never signs beside a running quorum.
        if self.is_certified {
            return Ok(Step::Apply);
        }
        if self.is_proposed {
            return match self.me {
                Some(me) if !self.signed.contains(&me) => Ok(Step::Sign),
                _ => Err(Awaited::Signatures(&(&self.gathered | &self.missing) - &self.signed)),
            };
        }
        if !self.missing.is_empty() {
            return Err(Awaited::Gathering(self.missing.clone()));
        }
        if !self.is_authorised {
            return Err(Awaited::Authorisation);
        }
        // Only the consenter with the lowest id proposes the recovery block. Two proposals would split the signatures,
        // and no lock spans the copies of the operators' shared folder.
        match self.gathered.first().copied() {
            Some(first) if self.me == Some(first) => Ok(Step::Propose),
            first => Err(Awaited::Proposal(first)),
        }
    }
}

/// The step to take now, for those channels that it is [due](Progress::due) for. None while the operator has to wait.
///
/// Signing gives up the old group for all its channels, so no recovery block is signed before every channel has a
/// proposed one.
#[must_use]
pub fn next_step(channels: &[Progress]) -> Option<Step> {
    let may_be_taken = |step: &Step| match step {
        Step::Propose => true,
        Step::Sign => channels.iter().all(|channel| channel.is_proposed || channel.is_certified),
        Step::Apply => channels.iter().all(|channel| channel.is_certified),
    };
    channels.iter().filter_map(|channel| channel.due().ok()).filter(may_be_taken).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gathered(me: u32) -> Progress {
        Progress { me: Some(me), gathered: [2, 3, 4].into(), is_authorised: true, ..Progress::default() }
    }

    #[test]
    fn one_operator_proposes_once_all_have_gathered_and_the_update_is_signed() {
        assert_eq!([2, 3].map(|me| gathered(me).due()), [Ok(Step::Propose), Err(Awaited::Proposal(Some(2)))]);
        assert_eq!(Progress { missing: [1].into(), ..gathered(2) }.due(), Err(Awaited::Gathering([1].into())));
        assert_eq!(Progress { is_authorised: false, ..gathered(2) }.due(), Err(Awaited::Authorisation));
    }

    #[test]
    fn no_channel_is_signed_before_all_are_proposed_nor_applied_before_all_are_certified() {
        let proposed = Progress { is_proposed: true, ..gathered(3) };
        let signed = Progress { signed: [3].into(), ..proposed.clone() };
        let certified = Progress { is_certified: true, ..proposed.clone() };
        assert_eq!(signed.due(), Err(Awaited::Signatures([2, 4].into())));
        assert_eq!(next_step(&[proposed.clone(), gathered(3)]), None);
        assert_eq!(next_step(&[proposed, certified.clone()]), Some(Step::Sign));
        assert_eq!(next_step(&[signed, certified.clone()]), None);
        assert_eq!(next_step(&[certified]), Some(Step::Apply));
    }

    #[test]
    fn a_follower_only_applies() {
        let proposed = Progress { me: None, is_proposed: true, ..gathered(2) };
        assert_eq!(next_step(&[Progress { is_proposed: false, ..proposed.clone() }]), None);
        assert_eq!(next_step(std::slice::from_ref(&proposed)), None);
        assert_eq!(next_step(&[Progress { is_certified: true, ..proposed }]), Some(Step::Apply));
    }
}
