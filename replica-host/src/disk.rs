//! The storage interface: named files in one directory.
//!
//! Everything durable goes through [`Disk`], so that a simulator can put [`MemDisk`] in its place and take away
//! whatever was not synced. Two promises hold for every implementation: bytes of a file are durable after
//! [`DiskFile::sync`], and names (creations, renames, removals) are durable after [`Disk::sync_names`]. Nothing else
//! is.

mod dir;
mod error;
pub mod flipped_bit;
mod format;
mod interface;
mod mem;
mod overlay;
pub mod presence;
pub mod private;
mod rewrite;

pub use self::dir::{DirDisk, longest_wait};
pub use self::error::DiskError;
pub use self::format::{UnknownFormat, unknown_format};
pub use self::interface::{Disk, DiskFile};
pub use self::mem::{MemDisk, Unsynced};
pub use self::overlay::OverlayDisk;
pub use self::rewrite::{REWRITTEN_BYTES, write_again};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// The contract, on both implementations: the simulator must not be kinder or harsher than the file system.
    fn keeps_the_contract(disk: &dyn Disk) {
        let file = disk.create("one").unwrap();
        assert!(disk.create("one").is_err(), "an existing file is never taken over");
        assert!(disk.open("two").is_err());
        file.write_at(0, b"hello").unwrap();
        file.write_at(8, b"world").unwrap();
        file.sync().unwrap();
        let mut buffer = [0; 13];
        disk.open("one").unwrap().read_at(0, &mut buffer).unwrap();
        assert_eq!(&buffer, b"hello\0\0\0world");
        assert!(file.read_at(9, &mut [0; 5]).is_err(), "a short read is an error");
        file.write_parts_at(6, &[b"big ", b"wide ", b""]).unwrap();
        disk.open("one").unwrap().read_at(0, &mut buffer).unwrap();
        assert_eq!(&buffer, b"hello\0big wid");
        file.truncate(5).unwrap();
        assert_eq!(file.len().unwrap(), 5);
        disk.create("three").unwrap();
        disk.rename("one", "three").unwrap();
        disk.remove("one").unwrap();
        disk.sync_names().unwrap();
        assert_eq!(disk.list().unwrap(), ["three"]);
        assert_eq!(disk.open("three").unwrap().len().unwrap(), 5);
    }

    #[test]
    fn directory_and_memory_keep_one_contract() {
        let root = tempfile::tempdir().unwrap();
        keeps_the_contract(&DirDisk::open(root.path().join("deep/er")).unwrap());
        keeps_the_contract(&MemDisk::default());
    }

    #[test]
    fn a_directory_has_one_owner_and_errors_name_the_path() {
        let root = tempfile::tempdir().unwrap();
        let disk = DirDisk::open(root.path()).unwrap();
        let error = DirDisk::open(root.path()).unwrap_err().to_string();
        assert!(error.contains("another process") && error.contains(root.path().to_str().unwrap()), "{error}");
        let error = disk.open("absent").unwrap_err().to_string();
        assert!(error.starts_with("cannot open") && error.contains("absent"), "{error}");
        drop(disk);
        DirDisk::open(root.path()).unwrap();
    }
}
