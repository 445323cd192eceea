//! Faults in the folders of nodes: restored from a backup, lost, partly deleted.

use std::ffi::OsStr;
use std::path::PathBuf;

use block_store::ledger::Ledger;
use fabric_proto::common::Block;
use integration::folder;
use nix::sys::signal::Signal;
use prost::Message as _;

use crate::orderers::{CHANNEL, Orderers};

impl Orderers {
    /// A node that does not run loses its disk.
    pub fn wipe(&self, id: u16) {
        std::fs::remove_dir_all(self.folder(id)).unwrap();
    }

    /// Keeps the blocks and the join blocks of a node, as operators are told to.
    pub async fn back_up(&mut self, id: u16) {
        self.stop(id, Signal::SIGTERM).await;
        let backup = self.backup(id);
        if backup.exists() {
            std::fs::remove_dir_all(&backup).unwrap();
        }
        for part in BACKED_UP {
            folder::copy(&self.data(id).join(part), &backup.join(part)).unwrap();
        }
        self.start_again(id).await;
    }

    /// A node loses its disk, and begins with what was backed up.
    pub async fn restore(&mut self, id: u16) {
        self.kill(id);
        self.wipe(id);
        folder::copy(&self.backup(id), &self.data(id)).unwrap();
        self.start_again(id).await;
    }

    /// Deletes what a node has of an ordering group while it is stopped.
    pub async fn delete_group(&mut self, id: u16, group: &OsStr) {
        self.stop(id, Signal::SIGTERM).await;
        self.delete_folders_of(id, group);
        self.start_again(id).await;
    }

    /// The same at a node that does not run.
    pub fn delete_folders_of(&self, id: u16, group: &OsStr) {
        for folder in [self.data(id).join("groups"), self.folder(id).join("wal")].map(|place| place.join(group)) {
            if folder.exists() {
                std::fs::remove_dir_all(folder).unwrap();
            }
        }
    }

    /// Prunes the ledger of a stopped node as if the first block began a file. The node's own command would need 65,536
    /// envelopes.
    pub fn drop_below(&self, id: u16, first: usize) {
        let dir = self.data(id).join("ledger").join(CHANNEL);
        let ledger = Ledger::open(&dir).unwrap();
        let blocks: Vec<_> =
            (0..ledger.height()).map(|number| ledger.read(number).unwrap().unwrap().encoded()).collect();
        drop(ledger);
        std::fs::remove_dir_all(&dir).unwrap();
        let ledger = Ledger::open(&dir).unwrap();
        ledger.begin_after(&blocks[..first], b"{}").unwrap();
        for (number, block) in (0..).zip(&blocks).skip(first) {
            ledger.append(number, block.clone()).unwrap();
            ledger.certify(number, Block::decode(&block[..]).unwrap().metadata.unwrap().metadata.remove(0)).unwrap();
        }
    }

    pub fn backup(&self, id: u16) -> PathBuf {
        self.file(&format!("backup-{id}")).into()
    }
}

/// Of a node's data, what is of use later.
const BACKED_UP: [&str; 2] = ["ledger", "joined"];
