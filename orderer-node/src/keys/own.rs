//! What this node signs with its pinned key when a group starts.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use blockcutter::Level;
use frontend_shim::identity::signing::SigningKey;
use mod_smart::ReplicaId;
use replica_host::keys::{VoteBinding, VoteKey, stored_vote_keys};

use super::keyring::NodeKeyring;
use super::levels::LevelNotice;

/// This node as a member of a group.
pub(crate) struct OwnMember {
    pub(crate) me: ReplicaId,
    pub(crate) pinned: Arc<SigningKey>,
    /// The level that the operator has configured, and the one that channels have brought along.
    pub(crate) levels: (Level, Level),
    /// The folder of the group.
    pub(crate) dir: PathBuf,
}

impl OwnMember {
    /// Makes the vote key with its binding, and records this member's consent to levels in the keyring.
    ///
    /// # Errors
    /// The token fails, or gives another vote key than the one that this member has used in the group.
    pub(crate) async fn enter(self, keyring: &Arc<NodeKeyring>) -> anyhow::Result<(Arc<VoteKey>, VoteBinding)> {
        let keyring = Arc::clone(keyring);
        tokio::task::spawn_blocking(move || self.sign(&keyring)).await?
    }

    fn sign(&self, keyring: &NodeKeyring) -> anyhow::Result<(Arc<VoteKey>, VoteBinding)> {
        let (group, me, pinned) = (keyring.vote_keys().group(), self.me, &self.pinned);
        let secret = pinned.secret(VoteKey::LABEL)?;
        let vote_key = VoteKey::from_secret(secret.value);
        let before = stored_vote_keys(&self.dir, keyring.vote_keys(), me).context("cannot read the vote keys")?;
        if let Some(before) = before.first().filter(|_| !before.contains(&vote_key.public())) {
            let remedy = match pinned.token() {
                Some(_) => {
                    "if the key has moved from a file into the token, start once with that file in the keystore too; \
                     otherwise restore the token's data object whose label begins with \"orderer-node vote key\""
                }
                None => "the key was in a PKCS#11 token before: configure that token again",
            };
            anyhow::bail!(
                "this node has voted in group {group} with vote key {before}, and its signing key now gives another, \
                 for which the other members would exclude it; {remedy}"
            );
        }
        pinned.keep_secret(VoteKey::LABEL, &secret)?;
        let binding = VoteBinding::try_sign(group, me, &vote_key, |statement| pinned.try_sign(statement))?;
        keyring.levels().record(me, Some(LevelNotice::inheriting(group, me, self.levels, pinned)?));
        Ok((Arc::new(vote_key), binding))
    }
}
