//! Persists the credentials of the frontends that have connected to this node.
//!
//! This version verifies sealed requests without them. Nodes of earlier versions do not, and a group with such nodes
//! can order an acknowledged request only if they accept its frontend. The frontend may never return, and every node
//! may have restarted. So a credential is durable here before its first request is acknowledged, and is announced again
//! after a restart. The file is small and is replaced as a whole.
//!
//! The owner of a certificate can connect with new frontends as often as it likes. So writes are batched, and back off
//! while new frontends keep arriving.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::GroupId;
use mod_smart::codec::{CodecError, Reader, Writer};
use replica_host::disk::{Disk, DiskError, unknown_format};
use replica_host::keys::frontend::Credential;
use tokio::time::Instant;

use crate::keys::{FRONTENDS_MAX, NodeKeyring};
use crate::tasks::spawn_blocking;

/// The credentials file of one ordering group.
#[derive(Debug)]
pub struct CredentialStore {
    disk: Arc<dyn Disk>,
    group: GroupId,
    /// What the file holds.
    stored: Mutex<Vec<Credential>>,
    /// Held while the file is written.
    writing: Mutex<()>,
    /// Whoever holds this lock does the next write, on behalf of all waiters.
    pace: Arc<tokio::sync::Mutex<WritePace>>,
}

/// When the file may be written again.
#[derive(Debug, Default)]
struct WritePace {
    last: Option<Instant>,
    pause: Duration,
}

/// Why credentials cannot be kept or read.
#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("the file {FILE} of frontends' credentials is damaged: {0}")]
    Damaged(&'static str),
}

impl From<CodecError> for CredentialError {
    fn from(_: CodecError) -> Self {
        Self::Damaged("it does not parse")
    }
}

impl CredentialStore {
    /// Opens the store. Its credentials are announced even if their certificates have expired or their organisations
    /// have left.
    pub fn open(disk: Arc<dyn Disk>, group: GroupId, keyring: &NodeKeyring) -> Result<Self, CredentialError> {
        let stored = if disk.list()?.iter().any(|name| name == FILE) { read(&*disk, group)? } else { Vec::new() };
        for credential in &stored {
            if let Err(error) = keyring.recall(credential) {
                tracing::debug!(frontend = %credential.frontend, %error, "other nodes are not told of a frontend that came before the restart");
            }
        }
        Ok(Self { disk, group, stored: Mutex::new(stored), writing: Mutex::default(), pace: Arc::default() })
    }

    /// Describes the damage to the credentials file. `None` if the file is intact or absent.
    pub(crate) fn damage(disk: &dyn Disk, group: GroupId) -> Result<Option<String>, DiskError> {
        match disk.list()?.iter().any(|name| name == FILE).then(|| read(disk, group)) {
            Some(Err(CredentialError::Disk(error))) => Err(error),
            Some(Err(damage)) => Ok(Some(damage.to_string())),
            Some(Ok(_)) | None => Ok(None),
        }
    }

    /// Renames a damaged credentials file and describes the damage. The node then starts without the file, as after a
    /// lost disk.
    pub(crate) fn set_damage_aside(disk: &dyn Disk, group: GroupId) -> Result<Option<String>, DiskError> {
        let damage = Self::damage(disk, group)?;
        if let Some(damage) = &damage {
            disk.rename(FILE, &format!("damaged-{FILE}"))?;
            tracing::error!(%group, "{damage}. It is set aside, and frontends bring theirs again; check the disk");
        }
        Ok(damage)
    }

    /// Makes the keyring's announced frontends durable, unless they are already. Blocks on disk I/O.
    ///
    /// # Errors
    /// The disk fails. No request may be acknowledged then.
    pub fn keep(&self, keyring: &NodeKeyring) -> Result<(), CredentialError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let credentials = keyring.credentials();
        if *self.stored() == credentials {
            return Ok(());
        }
        self.write(credentials)
    }

    /// Makes this frontend durable, with all others that have arrived meanwhile. Does nothing if it is stored already
    /// or was evicted. `None` if the runtime takes no more work.
    ///
    /// # Errors
    /// The disk fails. No request may be acknowledged then.
    pub(crate) async fn keep_in_turn(
        self: &Arc<Self>,
        keyring: &Arc<NodeKeyring>,
        credential: &Credential,
    ) -> Option<Result<(), CredentialError>> {
        let is_it =
            |kept: &Credential| (kept.frontend, &kept.certificate) == (credential.frontend, &credential.certificate);
        let is_kept = || self.stored().iter().any(is_it) || !keyring.credentials().iter().any(is_it);
        if is_kept() {
            return Some(Ok(()));
        }
        let mut pace = Arc::clone(&self.pace).lock_owned().await;
        if is_kept() {
            return Some(Ok(()));
        }
        tokio::time::sleep_until(pace.next(Instant::now())).await;
        let (store, keyring) = (Arc::clone(self), Arc::clone(keyring));
        let written = spawn_blocking(move || {
            let written = store.keep(&keyring);
            pace.last = Some(Instant::now());
            written
        });
        written.await.ok()
    }

    fn stored(&self) -> MutexGuard<'_, Vec<Credential>> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, credentials: Vec<Credential>) -> Result<(), CredentialError> {
        self.disk.replace(FILE, &format!("{FILE}.new"), &encode(self.group, &credentials))?;
        *self.stored() = credentials;
        Ok(())
    }
}

impl WritePace {
    /// When the next write may start: at once after a quiet period, and with growing pauses while writes keep coming.
    fn next(&mut self, now: Instant) -> Instant {
        match self.last {
            Some(last) if now - last < QUIET_AFTER => {
                self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
                last + self.pause
            }
            _ => {
                self.pause = Duration::ZERO;
                now
            }
        }
    }
}

fn encode(group: GroupId, credentials: &[Credential]) -> Bytes {
    let mut writer = Writer::with_capacity(64 + 1024 * credentials.len());
    writer.raw(MAGIC);
    writer.raw(&group.0);
    writer.count(credentials.len());
    for credential in credentials {
        credential.encode(&mut writer);
    }
    let body = writer.finish();
    let mut whole = Writer::with_capacity(body.len() + 4);
    whole.u32(crc32c::crc32c(&body));
    whole.raw(&body);
    whole.finish()
}

fn read(disk: &dyn Disk, group: GroupId) -> Result<Vec<Credential>, CredentialError> {
    let file = disk.open(FILE)?;
    let length = file.len()?;
    if length > FILE_BYTES_MAX {
        return Err(CredentialError::Damaged("it is longer than any such file"));
    }
    let mut bytes = vec![0; length as usize];
    file.read_at(0, &mut bytes)?;
    let mut reader = Reader::new(bytes.into());
    let sum = reader.u32()?;
    let mut reader = Reader::new(reader.rest());
    if crc32c::crc32c(&reader.rest()) != sum {
        return Err(CredentialError::Damaged("its checksum is wrong"));
    }
    if reader.array()? != *MAGIC {
        return Err(unknown_format(FILE, "another version").into());
    }
    if reader.array()? != group.0 {
        return Err(CredentialError::Damaged("it belongs to another ordering group"));
    }
    let credentials = reader.list(FRONTENDS_MAX, 40, Credential::decode)?;
    reader.finish()?;
    Ok(credentials)
}

const FILE: &str = "credentials";
const MAGIC: &[u8; 8] = b"frontds1";
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The first pause between two writes of the credentials file.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The longest pause between two writes. A frontend waits at most five seconds for its welcome, and may have to wait
/// for two writes.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// After this long without a write, the next write starts at once.
const QUIET_AFTER: Duration = Duration::from_secs(10);

const _: () = assert!(2 * PAUSE_MAX.as_secs() < frontend_client::limits::WELCOME_TIMEOUT.as_secs());

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use replica_host::disk::MemDisk;
    use replica_host::keys::frontend::FrontendKey;

    use super::*;
    use crate::keys::test_authority::TestAuthority;

    const GROUP: GroupId = GroupId([5; 32]);

    fn keyring(authority: &TestAuthority) -> Arc<NodeKeyring> {
        Arc::new(NodeKeyring::new(GROUP, Vec::new(), vec![authority.msp("OrdererMSP")]))
    }

    fn open(disk: &MemDisk, keyring: &NodeKeyring) -> Arc<CredentialStore> {
        Arc::new(CredentialStore::open(Arc::new(disk.clone()), GROUP, keyring).unwrap())
    }

    fn admit(keyring: &NodeKeyring, authority: &TestAuthority) -> Credential {
        let key = FrontendKey::generate().unwrap();
        let credential = Credential::issue(GROUP, key.id(), &authority.issue("frontend")).unwrap();
        assert!(keyring.admit(&credential).unwrap());
        credential
    }

    #[test]
    fn others_are_told_after_a_loss_of_power_of_whom_they_were_told_before() {
        let (authority, disk) = (TestAuthority::new(), MemDisk::default());
        let before = keyring(&authority);
        let store = open(&disk, &before);
        let kept = admit(&before, &authority);
        store.keep(&before).unwrap();
        let forgotten = admit(&before, &authority);
        disk.crash();
        let after = NodeKeyring::new(GROUP, Vec::new(), Vec::new());
        CredentialStore::open(Arc::new(disk.clone()), GROUP, &after).unwrap();
        assert_eq!(after.credentials(), [kept], "whatever the configuration says by then");
        assert!(!after.credentials().contains(&forgotten), "what was not kept was promised to nobody");
    }

    #[tokio::test]
    async fn damage_and_other_groups_are_named() {
        let (authority, disk) = (TestAuthority::new(), MemDisk::default());
        let before = keyring(&authority);
        let store = open(&disk, &before);
        store.keep_in_turn(&before, &admit(&before, &authority)).await.unwrap().unwrap();
        let whole = disk.content(FILE).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            disk.plant(FILE, &bytes);
            let opened = CredentialStore::open(Arc::new(disk.clone()), GROUP, &keyring(&authority));
            assert_matches!(opened, Err(CredentialError::Damaged(_)), "byte {at}");
        }
        disk.plant(FILE, &whole);
        let other = CredentialStore::open(Arc::new(disk), GroupId([6; 32]), &keyring(&authority));
        assert_matches!(other, Err(CredentialError::Damaged("it belongs to another ordering group")));
    }

    #[tokio::test(start_paused = true)]
    async fn frontends_that_come_together_are_written_in_one_go_and_one_that_comes_again_not_at_all() {
        let (authority, disk) = (TestAuthority::new(), MemDisk::default());
        let keyring = keyring(&authority);
        let store = open(&disk, &keyring);
        let identity = authority.issue("frontend");
        let credential = || Credential::issue(GROUP, FrontendKey::generate().unwrap().id(), &identity).unwrap();
        let first = credential();
        keyring.admit(&first).unwrap();
        store.keep_in_turn(&keyring, &first).await.unwrap().unwrap();
        let before = disk.syncs();
        let come = async || {
            let credential = credential();
            keyring.admit(&credential).unwrap();
            store.keep_in_turn(&keyring, &credential).await.unwrap().unwrap();
        };
        futures::future::join_all((0..50).map(|_| come())).await;
        assert_eq!(disk.syncs() - before, SYNCS_PER_WRITE);
        assert_eq!(read(&disk, GROUP).unwrap().len(), 51);
        // Issuing a credential again gives a different signature.
        let again = Credential::issue(GROUP, first.frontend, &identity).unwrap();
        assert!(!keyring.admit(&again).unwrap());
        store.keep_in_turn(&keyring, &again).await.unwrap().unwrap();
        assert_eq!(disk.syncs() - before, SYNCS_PER_WRITE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_makes_up_names_cannot_keep_the_disk_busy_and_others_come_in_all_the_same() {
        let (authority, disk) = (TestAuthority::new(), MemDisk::default());
        let keyring = keyring(&authority);
        let store = open(&disk, &keyring);
        let identity = authority.issue("busy");
        let (began, before) = (Instant::now(), disk.syncs());
        let busy = async {
            while began.elapsed() < Duration::from_secs(3) {
                let credential = Credential::issue(GROUP, FrontendKey::generate().unwrap().id(), &identity).unwrap();
                keyring.admit(&credential).unwrap();
                store.keep_in_turn(&keyring, &credential).await.unwrap().unwrap();
            }
        };
        let other = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            let asked = Instant::now();
            let credential = admit(&keyring, &authority);
            store.keep_in_turn(&keyring, &credential).await.unwrap().unwrap();
            assert!(asked.elapsed() < 2 * PAUSE_MAX + Duration::from_millis(500), "{:?}", asked.elapsed());
            assert!(read(&disk, GROUP).unwrap().contains(&credential));
        };
        futures::future::join(busy, other).await;
        let writes = (disk.syncs() - before) / SYNCS_PER_WRITE;
        assert!(writes <= 9, "{writes} times in three seconds");
    }

    /// One sync of the file and one of its folder.
    const SYNCS_PER_WRITE: u64 = 2;
}
