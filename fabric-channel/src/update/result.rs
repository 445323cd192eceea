//! The result of an authorised update.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use fabric_proto::{Envelope, common};

use super::algorithm;
use super::element::ElementKey;
use super::reading::Update;
use crate::allowlist::{self, Flaw, Unlisted};
use crate::config::bundle::Bundle;
use crate::config::content::{self, ConfigContent};
use crate::config_tree::{ConfigTree, Group};

/// The configuration that an authorised update leads to. Not yet known to be a valid channel.
#[derive(Debug, Clone)]
pub struct ProposedConfig {
    config: Arc<ConfigTree>,
    last_update: common::Envelope,
    update: Arc<Update>,
    /// The changed elements, computed on demand: their paths may be far longer than the update, and replicas need none.
    changed: OnceLock<Vec<ElementKey>>,
    signers: Vec<Bytes>,
    has_effect: bool,
    /// The first element whose change only some releases of Fabric find authorised.
    disputed: Option<ElementKey>,
}

impl ProposedConfig {
    pub(super) fn new(
        current: &Bundle,
        root: Group,
        update: Update,
        envelope: &Envelope,
        disputed: Option<ElementKey>,
    ) -> Self {
        let has_effect = current.tree().root.as_ref() != Some(&root);
        // The sequence wraps around as in Go, which never happens in practice.
        let config = Arc::new(ConfigTree { sequence: current.sequence().wrapping_add(1), root: Some(root) });
        let last_update =
            common::Envelope { payload: envelope.payload().clone(), signature: envelope.signature().clone() };
        let signers = update.signatures().map(|all| all.creators().cloned().collect()).unwrap_or_default();
        Self { config, last_update, update: Arc::new(update), changed: OnceLock::new(), signers, has_effect, disputed }
    }

    /// The next configuration, whose sequence is one above the present one's.
    #[must_use]
    pub fn config(&self) -> &ConfigTree {
        &self.config
    }

    /// The data of the CONFIG envelope for this update: the next configuration, and the update itself.
    #[must_use]
    pub fn to_content(&self) -> ConfigContent {
        ConfigContent { config: Some(self.config().clone()), last_update: Some(self.last_update.clone()) }
    }

    /// The encoded data of the CONFIG envelope for this update.
    pub(crate) fn encode(&self) -> Vec<u8> {
        content::encode(Some(&self.config), Some(&self.last_update))
    }

    pub(crate) fn shared_config(&self) -> Arc<ConfigTree> {
        Arc::clone(&self.config)
    }

    /// The serialised identities of the signers.
    #[must_use]
    pub fn signers(&self) -> Vec<Vec<u8>> {
        self.signers.iter().map(|signer| signer.to_vec()).collect()
    }

    /// Checks that every release of Fabric counts the same signers, and finds that they authorise the update.
    pub(super) fn check_authorisation(&self, current: &Bundle) -> Result<(), Unlisted> {
        allowlist::check_signers(current, &self.signers)?;
        let disputed = self.disputed.as_ref();
        disputed.map_or(Ok(()), |element| Err(Unlisted { place: element.to_string(), flaw: Flaw::Authorisation }))
    }

    /// The elements that the update writes, by path.
    #[must_use]
    pub fn changed(&self) -> &[ElementKey] {
        self.changed.get_or_init(|| algorithm::changed(&self.update).collect())
    }

    /// False if nothing but the sequence changes: all changed elements are new ones that no group lists. Any writer of
    /// the channel can make such an update, without any signature of an administrator.
    #[must_use]
    pub fn has_effect(&self) -> bool {
        self.has_effect
    }

    pub(crate) fn write_set(&self) -> Option<&Group> {
        self.update.write_set.as_ref()
    }
}
