//! The ways in which a test sets up its orderers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use integration::binary;
use integration::client::serving::is_checked_at_every_step;
use integration::crypto_folder::CryptoFolder;
use integration::fabric::{BlockSigners, cryptogen};
use integration::material::{self, Cutting, ORDERERS};

use super::place::Place;
use super::{CHANNEL, Orderers, user_of};
use crate::fabric::release::{Fabric, Release};
use crate::orderers::new_tls::NewTls;

impl Orderers {
    pub async fn start(has_admin_tls: bool) -> Self {
        Self::start_cutting(5, has_admin_tls).await
    }

    /// With so many envelopes in a full block.
    pub async fn start_cutting(message_count_max: u32, has_admin_tls: bool) -> Self {
        Self::prepare_cutting(message_count_max, has_admin_tls).await.started().await
    }

    /// The same without starting a node.
    pub async fn prepare_cutting(message_count_max: u32, has_admin_tls: bool) -> Self {
        let place = Place::find().await;
        let cutting = Cutting { message_count_max, ..Cutting::default() };
        let genesis = material::genesis(CHANNEL, place.port, &cutting).unwrap();
        Self::prepare_at(place, CryptoFolder::at(&material::crypto()), None, genesis, has_admin_tls)
    }

    /// With a second TLS authority in the orderers' organisation.
    pub async fn start_with_two_authorities() -> Self {
        let place = Place::find().await;
        let cutting = Cutting { message_count_max: 5, ..Cutting::default() };
        let new_tls = NewTls::in_folder(place.folder.path());
        let all: Vec<_> = (1..=ORDERERS).collect();
        let mut profile = material::profile_of(CHANNEL, place.port, &cutting, &all).unwrap();
        profile.orderer_organizations[0].msp.tls_root_certs.push(new_tls.authority_pem.clone());
        let genesis = material::genesis_block(&profile).unwrap();
        Self::prepare_at(place, CryptoFolder::at(&material::crypto()), Some(new_tls), genesis, false).started().await
    }

    /// With keys made for a peer and as many nodes as there are places, of which four run.
    /// The channel is of the type that the release knows. Their administrators come over TLS.
    pub async fn start_with_new_keys(fabric: &Fabric) -> Self {
        let place = Place::find().await;
        let crypto = place.new_keys();
        let genesis = match fabric.release {
            Release::V3 => place.genesis(&crypto, CHANNEL, 10),
            Release::V2_5 => place.raft_genesis(fabric, &crypto, BlockSigners::ThreeOfFour),
        };
        Self::prepare_at(place, crypto, None, genesis, true).started().await
    }

    /// Orderers of Fabric itself, with keys and a first block that its tools made. Their administrators come over TLS.
    pub async fn start_stock(fabric: &Fabric) -> Self {
        Self::prepare_stock(fabric, |_| {}).await.started().await
    }

    /// The same without starting a node, and with keys that are changed before the first block is made.
    pub async fn prepare_stock(fabric: &Fabric, change: impl FnOnce(&CryptoFolder)) -> Self {
        let place = Place::find().await;
        let crypto = cryptogen(&fabric.programs, place.folder.path()).unwrap();
        change(&crypto);
        let genesis = match fabric.release {
            Release::V3 => place.genesis(&crypto, CHANNEL, 5),
            Release::V2_5 => place.raft_genesis(fabric, &crypto, BlockSigners::One),
        };
        let stock = Some(fabric.programs.clone());
        let mut prepared = Self::prepare_at(place, crypto, None, genesis, true);
        (prepared.stock, prepared.sample_file) = (stock, fabric.sample_file().unwrap());
        prepared
    }

    /// With a first block of type etcdraft, whatever the release.
    pub fn on_raft(mut self, fabric: &Fabric) -> Self {
        self.genesis = self.place.raft_genesis(fabric, &self.keys, BlockSigners::One);
        std::fs::write(self.file("genesis.block"), &self.genesis).unwrap();
        self
    }

    /// Starts no node. Nodes are at and behind the port that this channel names, and have the keys of the test data.
    pub async fn prepare(port: u16, genesis: Bytes) -> Self {
        let keys = CryptoFolder::at(&material::crypto());
        Self::prepare_at(Place::at(port).await, keys, None, genesis, false)
    }

    /// With keys for as many nodes as there are places, of which four order the channel and run.
    pub async fn start_with_spare_keys() -> Self {
        Self::prepare_with_spare_keys(5).await.started().await
    }

    /// The same without starting a node.
    pub async fn prepare_with_spare_keys(message_count_max: u32) -> Self {
        let place = Place::find().await;
        let keys = place.new_keys();
        let genesis = place.genesis(&keys, CHANNEL, message_count_max);
        Self::prepare_at(place, keys, None, genesis, false)
    }

    pub async fn started(mut self) -> Self {
        for id in 1..=ORDERERS {
            self.start_again(id).await;
        }
        self
    }

    fn prepare_at(
        place: Place,
        keys: CryptoFolder,
        new_tls: Option<NewTls>,
        genesis: Bytes,
        has_admin_tls: bool,
    ) -> Self {
        std::fs::write(place.folder.path().join("genesis.block"), &genesis).unwrap();
        let user = user_of(&keys.user());
        let (processes, moved, keys_of) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        Self {
            genesis,
            keys,
            user,
            new_tls,
            moved,
            keys_of,
            has_admin_tls,
            settings: BTreeMap::new(),
            frontend: None,
            proxies: BTreeMap::new(),
            stock: None,
            sample_file: binary::workspace().join("configs"),
            is_checked_before_steps: is_checked_at_every_step(),
            unreachable_nodes: BTreeSet::new(),
            processes,
            place,
        }
    }
}
