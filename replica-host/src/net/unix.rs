//! Listens on a Unix socket, and binds it again when its name is deleted.
//!
//! The system does not tell a listener that a cleaner of temporary files has made it unreachable.

use std::collections::BTreeMap;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tokio::time::{Instant, sleep_until};

use crate::disk::private;

/// A Unix socket listener that binds its path again if the file is deleted.
#[derive(Debug)]
pub struct NamedSocket {
    name: Name,
    listener: UnixListener,
}

impl NamedSocket {
    /// Binds `path`. A socket there that refuses connections is replaced; a live one, or any other file, is left alone.
    /// Without a `mode`, other users cannot connect, and the umask decides about the group.
    ///
    /// # Errors
    /// The path is taken, or cannot be made.
    pub fn bind(path: &Path, mode: Option<u32>) -> io::Result<Self> {
        let (listener, file) = listen(path, mode)?;
        let look_due = Instant::now() + LOOK_INTERVAL;
        Ok(Self { name: Name { path: path.to_owned(), mode, file, look_due, is_removed_at_end: false }, listener })
    }

    /// Removes the socket's file when the socket is dropped, unless the path leads to another file by then.
    #[must_use]
    pub fn removed_at_end(mut self) -> Self {
        self.name.is_removed_at_end = true;
        self
    }

    /// Runs `serve` until it ends. When the socket is bound again, that future is dropped and `serve` is called with
    /// the new listener, so connections need tasks of their own.
    pub async fn serve<F: Future<Output = ()>>(self, mut serve: impl FnMut(UnixListener) -> F) {
        let Self { mut name, mut listener } = self;
        loop {
            let serving = serve(listener);
            listener = tokio::select! {
                () = serving => return,
                again = name.bound_again() => again,
            };
        }
    }

    /// Accepts the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> io::Result<UnixStream> {
        loop {
            let again = tokio::select! {
                accepted = self.listener.accept() => return accepted.map(|(stream, _)| stream),
                again = self.name.bound_again() => again,
            };
            self.listener = again;
        }
    }
}

/// A warning for each Unix socket of this process whose file was deleted or replaced, and that cannot be bound again.
#[must_use]
pub fn warnings() -> Vec<String> {
    lost().values().cloned().collect()
}

#[derive(Debug)]
struct Name {
    path: PathBuf,
    mode: Option<u32>,
    file: FileId,
    look_due: Instant,
    is_removed_at_end: bool,
}

impl Name {
    async fn bound_again(&mut self) -> UnixListener {
        loop {
            sleep_until(self.look_due).await;
            self.look_due = Instant::now() + LOOK_INTERVAL;
            if let Some(listener) = self.look().await {
                return listener;
            }
        }
    }

    async fn look(&mut self) -> Option<UnixListener> {
        // Check the socket's file with `tokio::fs`, which uses another thread, because the disk may hang.
        if tokio::fs::symlink_metadata(&self.path).await.is_ok_and(|found| id_of(&found) == self.file) {
            lost().remove(&self.path);
            return None;
        }
        // Bind the socket again, but do not create a missing folder: the folder's permissions may be all that protects
        // the socket.
        let (bound, path) = (listen(&self.path, self.mode), self.path.display());
        match bound {
            Ok((listener, file)) => {
                tracing::warn!("the socket {path} was deleted, and is bound again: keep cleaners away from its folder");
                lost().remove(&self.path);
                self.file = file;
                Some(listener)
            }
            Err(error) => {
                let warning = format!(
                    "the socket {path} no longer leads to this process, and cannot be bound again: {error}. It comes \
                     back once its folder can be written and the name is free"
                );
                let said = lost().insert(self.path.clone(), warning.clone());
                if said.as_ref() != Some(&warning) {
                    tracing::warn!("{warning}");
                }
                None
            }
        }
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        lost().remove(&self.path);
        if self.is_removed_at_end && fs::symlink_metadata(&self.path).is_ok_and(|found| id_of(&found) == self.file) {
            drop(fs::remove_file(&self.path));
        }
    }
}

fn listen(path: &Path, mode: Option<u32>) -> io::Result<(UnixListener, FileId)> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if is_socket && try_connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
        fs::remove_file(path)?;
    }
    // Set the mode between `bind` and `listen`: nobody can connect until then, so nobody gets in under the default
    // mode.
    let socket = UnixSocket::new_stream()?;
    socket.bind(path)?;
    let bound = fs::symlink_metadata(path)?.mode();
    match mode {
        Some(mode) => fs::set_permissions(path, Permissions::from_mode(mode))?,
        // A volume may refuse the change of mode. That does no harm unless others have write permission, which
        // connecting requires.
        None => fs::set_permissions(path, Permissions::from_mode(private::without_others(bound)))
            .or_else(|error| if bound & 0o002 == 0 { Ok(()) } else { Err(error) })?,
    }
    let listener = socket.listen(BACKLOG)?;
    Ok((listener, id_of(&fs::symlink_metadata(path)?)))
}

/// Tries to connect to a socket, without waiting for a listener whose queue is full.
fn try_connect(path: &Path) -> io::Result<()> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(path)?)
}

/// The device and inode of a socket's file. No other file gets them while the listener is open.
type FileId = (u64, u64);

fn id_of(file: &Metadata) -> FileId {
    (file.dev(), file.ino())
}

fn lost() -> MutexGuard<'static, BTreeMap<PathBuf, String>> {
    static LOST: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    LOST.lock().unwrap_or_else(PoisonError::into_inner)
}

const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// The listen backlog: the most that Linux allows by default.
const BACKLOG: u32 = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_deleted_socket_accepts_again_and_has_its_mode() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let mut socket = NamedSocket::bind(&path, Some(0o640)).unwrap();
        fs::remove_file(&path).unwrap();
        let connecting = async {
            while UnixStream::connect(&path).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let both = async { tokio::join!(socket.accept(), connecting).0 };
        tokio::time::timeout(Duration::from_secs(60), both).await.unwrap().unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o640);
    }

    #[tokio::test]
    async fn the_socket_of_another_is_warned_of_and_neither_taken_nor_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let is_warned_of = || warnings().iter().any(|it| it.contains(path.to_str().unwrap()));
        let mut socket = NamedSocket::bind(&path, None).unwrap().removed_at_end();
        assert!(socket.name.look().await.is_none() && !is_warned_of());

        fs::remove_file(&path).unwrap();
        let _other = UnixListener::bind(&path).unwrap();
        assert!(socket.name.look().await.is_none() && is_warned_of());

        fs::remove_file(&path).unwrap();
        socket.listener = socket.name.look().await.unwrap();
        assert!(!is_warned_of());

        fs::remove_file(&path).unwrap();
        let _third = UnixListener::bind(&path).unwrap();
        drop(socket);
        try_connect(&path).unwrap();
    }
}
