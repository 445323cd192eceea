//! A member's folder holds every operation, so other users of the machine get no access to it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::world::World;

/// The folder and everything in it.
fn all_of(path: &Path) -> Vec<PathBuf> {
    let inner = fs::read_dir(path).into_iter().flatten().flat_map(|entry| all_of(&entry.unwrap().path()));
    inner.chain([path.to_owned()]).collect()
}

fn open_to_others(folder: &Path) -> Vec<PathBuf> {
    all_of(folder).into_iter().filter(|path| path.metadata().unwrap().permissions().mode() & 0o007 != 0).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_users_cannot_read_a_new_journal_nor_an_old_one_after_a_start() {
    let mut world = World::of(1, |membership| membership).await;
    assert_eq!(world.client().await.invoke("x").await.unwrap(), "1");
    world.stop(1).await;
    let folder = world.group.data_dir(1);
    assert!(folder.join("group-0/journal/journal-000000.log").exists());
    assert_eq!(open_to_others(&folder), [] as [PathBuf; 0]);

    for path in all_of(&folder) {
        fs::set_permissions(&path, Permissions::from_mode(if path.is_dir() { 0o755 } else { 0o644 })).unwrap();
    }
    world.start(1).await;
    world.stop(1).await;
    assert_eq!(open_to_others(&folder), [] as [PathBuf; 0]);
}
