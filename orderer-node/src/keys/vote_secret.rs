//! Where the *vote secret*, the seed of the key that signs this node's votes, is kept (docs/keys.md#back-up-the-token).
//!
//! If the HSM token neither derives nor stores the seed, a file in the local MSP holds it, since that folder outlives
//! the data folder. The file is created only when the token refuses the seed, never when the token fails, and is never
//! replaced. The public vote key is recorded beside the join blocks, because a backup includes those but not the
//! groups' folders.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, anyhow, bail, ensure};
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::identity::token::{Cause, Secret, SecretSource, TokenError};
use nix::unistd::{AccessFlags, access};
use replica_host::disk::{presence, private};
use replica_host::keys::VoteKey;
use sha2::{Digest as _, Sha256};

use crate::error_text::describe;

/// Access to the seed from which the vote key of one signing key derives.
pub(crate) struct VoteSecret<'a> {
    key: &'a SigningKey,
    /// The file that holds the secret if the HSM does not. `None` if the signing key is itself in a file.
    file: Option<PathBuf>,
    /// The file in the data folder that records the public vote key, so that a changed secret is noticed.
    record: PathBuf,
}

impl<'a> VoteSecret<'a> {
    /// Locates the vote secret of `key`. The secret's file and the record of the vote key are named after `key`, so
    /// that a copied folder passes the secret to no other key.
    pub(crate) fn of(key: &'a SigningKey, data_dir: &Path) -> Self {
        let id = hex::encode(&Sha256::digest(key.spki_der())[..8]);
        let file = key.msp_dir().map(|dir| dir.join(format!("vote-secret-{id}")));
        Self { key, file, record: data_dir.join("joined").join(format!("{VOTE_KEY_RECORD}{id}")) }
    }

    /// Logs any problem with the vote secret that would keep a node with an HSM out of a BFT channel. Stores nothing.
    /// The node may never need the secret, so its start fails only if a group needs it.
    pub(crate) fn check_at_start(&self) {
        if let Err(error) = self.check_secret_storage() {
            tracing::error!("this node is not ready for BFT channels: {}", describe(&error));
        }
    }

    fn check_secret_storage(&self) -> anyhow::Result<()> {
        let (Some(token), Some(file)) = (self.key.token(), &self.file) else { return Ok(()) };
        let secret = self.find()?;
        self.check_record(&secret)?;
        if secret.origin != SecretSource::New || self.in_file()?.is_some() {
            return Ok(());
        }
        match token.probe_storage() {
            Err(refusal @ TokenError { cause: Cause::NoDataObjects(_), .. }) => {
                access(folder_of(file), AccessFlags::W_OK).with_context(|| unwritable_secret_message(&refusal, file))
            }
            probed => probed
                .map_err(|error| anyhow!("{error}; let the token store data objects; {}", manual_secret_advice(file))),
        }
    }

    /// Returns the existing secret, or else a new one. Stores nothing.
    pub(super) fn find(&self) -> anyhow::Result<Secret> {
        let of_key = self.key.secret(VoteKey::LABEL)?;
        let Some(value) = self.in_file()? else { return Ok(of_key) };
        ensure!(
            of_key.origin != SecretSource::Kept || of_key.value == value,
            "there are two vote secrets; keep only the one that this node has voted with, {}",
            self.storage_places()
        );
        // An operator may have written the secret's file by hand, so the secret counts as new and unchecked until its
        // vote key is on record.
        Ok(Secret {
            value,
            origin: if presence::exists(&self.record)? { SecretSource::Kept } else { SecretSource::New },
        })
    }

    /// Stores `secret` if necessary, so that [`Self::find`] returns it from now on. Refuses it if the vote key of
    /// another secret is on record.
    pub(super) fn keep(&self, secret: &Secret) -> anyhow::Result<()> {
        self.check_record(secret)?;
        if self.key.token().is_none() {
            return Ok(());
        }
        if self.in_file()? != Some(secret.value) {
            self.store(secret)?;
        }
        let joined = folder_of(&self.record);
        private::create_folder(joined).with_context(|| format!("cannot create {}", joined.display()))?;
        write_once(&self.record, VoteKey::from_secret(secret.value).public().0)
    }

    /// Describes where the secret may be stored, for error messages.
    pub(super) fn storage_places(&self) -> String {
        let object = "the token's data object whose label begins with \"orderer-node vote key\"";
        self.file.as_ref().map_or_else(|| object.to_owned(), |file| format!("{object} or the file {}", file.display()))
    }

    fn store(&self, secret: &Secret) -> anyhow::Result<()> {
        let Err(error) = self.key.keep_secret(VoteKey::LABEL, secret) else { return Ok(()) };
        match (&error.cause, &self.file) {
            (Cause::NoDataObjects(_), Some(file)) => {
                write_once(file, secret.value).with_context(|| unwritable_secret_message(&error, file))?;
                tracing::warn!(file = %file.display(), "stored the vote secret in a file; back it up now: {error}");
                Ok(())
            }
            // The signing key also exists as a file. The usual remedies for an HSM would lose the vote secret that
            // derives from that file, so give other advice.
            (Cause::NotKept { object, why }, _) if self.key.secret_of_file(VoteKey::LABEL).is_some() => Err(anyhow!(
                "PKCS#11 token {:?}: the secret of the key's file cannot be stored as the data object {object:?} \
                 ({why}); let this user create objects. Only if this node has never voted with the file, you may \
                 remove it from the keystore instead",
                error.label
            )),
            (Cause::NotKept { .. }, Some(file)) => Err(anyhow!("{error}; {}", manual_secret_advice(file))),
            _ => Err(error.into()),
        }
    }

    fn check_record(&self, secret: &Secret) -> anyhow::Result<()> {
        ensure!(
            read(&self.record)?.is_none_or(|before| before == VoteKey::from_secret(secret.value).public().0),
            "this node has had another vote secret according to {}, and the other members would exclude it for a \
             second one; use the same token and restore {}, or replace the enrolment key. If that record is damaged, restore it",
            self.record.display(),
            self.storage_places()
        );
        Ok(())
    }

    fn in_file(&self) -> anyhow::Result<Option<[u8; 32]>> {
        self.file.as_deref().map_or(Ok(None), read)
    }
}

fn unwritable_secret_message(refusal: &TokenError, file: &Path) -> String {
    format!(
        "{refusal}, and the vote secret cannot be written to the MSP folder; make that writable until the node has a \
         BFT channel; {}",
        manual_secret_advice(file)
    )
}

fn manual_secret_advice(file: &Path) -> String {
    format!("or, only if this node has never voted, put the output of `openssl rand -hex 32` into {}", file.display())
}

/// Reads 32 bytes in hex. `None` only if nothing exists at `path`: a dangling link is an error, since it may point to a
/// volume that is not mounted.
fn read(path: &Path) -> anyhow::Result<Option<[u8; 32]>> {
    if fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Ok(None);
    }
    let (text, mut value) = (replica_host::files::read_text(path)?, [0; 32]);
    if hex::decode_to_slice(text.trim(), &mut value).is_err() {
        bail!("{} does not hold 64 hexadecimal digits; restore it from a backup", path.display());
    }
    Ok(Some(value))
}

fn write_once(path: &Path, value: [u8; 32]) -> anyhow::Result<()> {
    // Serialises the writers, because several groups may start at the same time.
    static WRITING: Mutex<()> = Mutex::new(());
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(before) = read(path)? {
        ensure!(before == value, "{} was written meanwhile; try again", path.display());
        return Ok(());
    }
    write(path, value).with_context(|| format!("cannot write {}", path.display()))
}

/// Writes `value` in hex, atomically and durably, to a file that only its owner can read.
fn write(path: &Path, value: [u8; 32]) -> io::Result<()> {
    let draft = path.with_extension("new");
    // Remove any temporary file that a crash has left. If that fails, creating the new one fails too and reports it.
    drop(fs::remove_file(&draft));
    let mut file = private::create_secret(&draft)?;
    writeln!(file, "{}", hex::encode(value))?;
    file.sync_all()?;
    fs::rename(&draft, path)?;
    File::open(folder_of(path))?.sync_all()
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

/// The prefix of the files that record public vote keys. It cannot clash with a channel's name, which has no capital
/// letters.
pub(crate) const VOTE_KEY_RECORD: &str = "VOTE-KEY-";
