//! What this node signs when a group starts, with the key that the channel configuration pins for it: its vote key, and
//! its consent to levels.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use blockcutter::Level;
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::identity::token::{Secret, SecretSource};
use mod_smart::ReplicaId;
use replica_host::disk::presence;
use replica_host::keys::{VoteBinding, VoteKey, VotePublicKey, stored_vote_keys};

use super::keyring::NodeKeyring;
use super::levels::LevelMessage;
use super::vote_secret::VoteSecret;
use crate::tasks::spawn_blocking;

/// This node as a member of a group.
pub(crate) struct OwnMember {
    pub(crate) me: ReplicaId,
    pub(crate) pinned: Arc<SigningKey>,
    /// The highest level to which this node consents.
    pub(crate) level: Level,
    /// The group's folder, and the folder of the group's journal. The first has the folders of the node's other groups
    /// as siblings.
    pub(crate) folders: (PathBuf, PathBuf),
}

impl OwnMember {
    /// Derives this node's vote key, and signs it with the pinned key so that the other members accept it. Also records
    /// this member's consent to levels in `keyring`.
    ///
    /// # Errors
    /// The HSM fails, or the vote key may differ from the one that this node has used before.
    pub(crate) async fn enter(self, keyring: &Arc<NodeKeyring>) -> anyhow::Result<(Arc<VoteKey>, VoteBinding)> {
        let keyring = Arc::clone(keyring);
        spawn_blocking(move || self.sign(&keyring)).await?
    }

    fn sign(&self, keyring: &NodeKeyring) -> anyhow::Result<(Arc<VoteKey>, VoteBinding)> {
        let (group, me, pinned) = (keyring.vote_keys().group(), self.me, &self.pinned);
        let secret = self.vote_secret().find()?;
        let vote_key = VoteKey::from_secret(secret.value);
        self.check_unchanged(keyring, &secret, vote_key.public())?;
        self.vote_secret().keep(&secret)?;
        let binding = VoteBinding::try_sign(group, me, &vote_key, |statement| pinned.try_sign(statement))?;
        keyring.announce_level(me, LevelMessage::sign(group, me, self.level, pinned)?);
        Ok((Arc::new(vote_key), binding))
    }

    /// Refuses the vote key `now` if the data folder shows that this node may have voted with a different one. The
    /// other members would exclude it for using two.
    fn check_unchanged(&self, keyring: &NodeKeyring, secret: &Secret, now: VotePublicKey) -> anyhow::Result<()> {
        let Some((folder, before)) = self.bound_before(keyring)? else { return self.check_journal(secret) };
        if before.contains(&now) {
            return Ok(());
        }
        let remedy = match self.pinned.token() {
            Some(_) => format!(
                "if the key has moved from a file into the token, start once with that file in the keystore too; \
                 otherwise restore {}",
                self.vote_secret().storage_places()
            ),
            None => "the key was in a PKCS#11 token before: configure that token again".to_owned(),
        };
        bail!(
            "this node has voted in group {} with vote key {}, and its signing key now gives another, for which the \
             other members would exclude it; {remedy}",
            folder.file_name().unwrap_or_default().display(),
            before[0]
        )
    }

    /// Finds the vote keys that this node's pinned key has vouched for before, and the folder of the group that stores
    /// them. This group is searched first. Other groups count because an HSM keeps one vote secret for all groups, so
    /// storing a new secret for this group would replace theirs.
    fn bound_before(&self, keyring: &NodeKeyring) -> anyhow::Result<Option<(PathBuf, Vec<VotePublicKey>)>> {
        let own = &self.folders.0;
        let others = entries(own.parent().unwrap_or(own))?.into_iter().filter(|folder| folder != own);
        for folder in [own.clone()].into_iter().chain(others) {
            let before = stored_vote_keys(&folder, keyring.vote_keys(), self.me)
                .with_context(|| format!("cannot read the vote keys in {}", folder.display()))?;
            if !before.is_empty() {
                return Ok(Some((folder, before)));
            }
        }
        Ok(None)
    }

    /// Checks the secret from which the vote key derives, if no earlier vote key is on record. Release 0.1.0 recorded
    /// none and knew no HSMs, so a journal without such a record holds votes under the secret that derives from the
    /// key's file. A secret that the HSM already stores has passed this check before.
    fn check_journal(&self, secret: &Secret) -> anyhow::Result<()> {
        let (journal, of_file) = (&self.folders.1, self.pinned.secret_of_file(VoteKey::LABEL));
        let storage_places = self.vote_secret().storage_places();
        let remedy = match of_file {
            Some(value) if value == secret.value => return Ok(()),
            None if secret.origin == SecretSource::Kept => return Ok(()),
            Some(_) => format!(
                "the node keeps another secret than the key's file gives. Back up the token and the MSP folder first. If it \
                 has voted with the key's file, delete {storage_places}; otherwise move the key's file out of the keystore"
            ),
            None => format!(
                "if the key has moved from a file into the token, start once with that file in the keystore too; \
                 otherwise restore the group's folder, or {storage_places}"
            ),
        };
        if entries(journal)?.is_empty() {
            return Ok(());
        }
        bail!(
            "this node has the journal {} but no record of its vote key, and the other members would exclude it for a \
             second one; {remedy}",
            journal.display()
        )
    }

    /// Access to the secret from which the vote key derives. Its record is in the data folder, which is two levels
    /// above the group's folder.
    fn vote_secret(&self) -> VoteSecret<'_> {
        let group = self.folders.0.as_path();
        VoteSecret::of(&self.pinned, group.ancestors().nth(2).unwrap_or(group))
    }
}

/// The entries of a folder, without those that other software has put there. Empty if the folder does not exist.
fn entries(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let listed = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()),
    };
    let mut listed: Vec<PathBuf> = listed.with_context(|| format!("cannot read {}", folder.display()))?;
    listed.retain(|path| !path.file_name().is_some_and(presence::is_foreign));
    Ok(listed)
}

#[cfg(test)]
mod tests;
