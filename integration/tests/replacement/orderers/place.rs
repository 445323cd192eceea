//! The resources of the machine that one network of orderers occupies.

use bytes::Bytes;
use integration::binary;
use integration::crypto_folder::CryptoFolder;
use integration::fabric::{BlockSigners, FabricNetwork, raft_genesis};
use integration::folder::temporary_folder;
use integration::machine::ports::{alone, free_ports};
use integration::material::{self, Cutting, ORDERERS};
use tempfile::TempDir;
use tokio::sync::{OwnedMutexGuard, Semaphore, SemaphorePermit};

use super::{CHANNEL, FIXTURE_PORT, PLACES};
use crate::fabric::release::Fabric;

pub(super) struct Place {
    /// Of node 1; the others behind it, then the administrators' ports, those of the operations endpoints, and places
    /// to move to.
    pub(super) port: u16,
    pub(super) folder: TempDir,
    _turn: SemaphorePermit<'static>,
    /// Held where the ports cannot be chosen.
    _alone: Option<OwnedMutexGuard<()>>,
}

impl Place {
    pub(super) async fn find() -> Self {
        // These networks wait for timeouts most of the time.
        static AT_ONCE: Semaphore = Semaphore::const_new(4);
        let turn = AT_ONCE.acquire().await.unwrap();
        tokio::task::spawn_blocking(binary::orderer).await.unwrap().unwrap();
        Self { port: free_ports(4 * PLACES).unwrap(), folder: temporary_folder().unwrap(), _turn: turn, _alone: None }
    }

    /// Keys for a peer, for as many nodes as there are places, and for two frontends.
    pub(super) fn new_keys(&self) -> CryptoFolder {
        let folder = self.folder.path().join("crypto");
        orderer_node::dev::make_keys(&folder, PLACES + 2).unwrap();
        CryptoFolder::at(&folder)
    }

    /// Of a channel of type BFT that the first four nodes order.
    pub(super) fn genesis(&self, keys: &CryptoFolder, channel: &str, message_count_max: u32) -> Bytes {
        let cutting = Cutting { message_count_max, ..Cutting::default() };
        let profile = material::profile_with(keys.path(), channel, self.port, &cutting, &[1, 2, 3, 4]).unwrap();
        material::genesis_block(&profile).unwrap()
    }

    pub(super) fn raft_genesis(&self, fabric: &Fabric, crypto: &CryptoFolder, signers: BlockSigners) -> Bytes {
        let orderers = (0..ORDERERS).map(|at| format!("127.0.0.1:{}", self.port + at)).collect();
        let network = FabricNetwork { crypto: crypto.clone(), orderers, folder: self.folder.path().to_owned() };
        let cutting = Cutting { message_count_max: 10, ..Cutting::default() };
        raft_genesis(&fabric.programs, &network, CHANNEL, signers, &cutting).unwrap()
    }

    /// Where a channel says that its nodes are.
    pub(super) async fn at(port: u16) -> Self {
        let alone = if port == FIXTURE_PORT { Some(alone().await) } else { None };
        Self { port, _alone: alone, ..Self::find().await }
    }
}
