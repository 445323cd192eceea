//! Runs today's nodes on a copy of a network that a release left on disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use fabric_proto::ChannelId;
use integration::binary;
use integration::crypto_folder::CryptoFolder;
use integration::folder::temporary_folder;
use integration::machine::ports::free_ports;
use integration::process::{Process, assert_no_panic, tail};
use integration::settings::{self, SETTINGS_FILE};
use orderer_node::client::{Endpoint, EnvelopeFactory};
use orderer_node::config::SettingsFile;
use serde_json::Value;
use tempfile::TempDir;

/// What is known of a stored network.
pub struct Archive {
    /// Its folder among the released data.
    pub folder: &'static str,
    pub name: &'static str,
    pub nodes: u16,
    /// Is there a standalone frontend? Its id follows those of the nodes.
    pub has_frontend: bool,
    /// Of node 1, in the channels' configurations.
    pub port: u16,
    /// Each with the number of its newest block.
    pub channels: &'static [(&'static str, u64)],
    /// The instance of the newest checkpoint.
    pub checkpoint: u64,
    /// What each node logs of the checkpoint and the last instance in the journal, for each of its groups.
    pub recovered: &'static [&'static str],
}

impl Archive {
    pub fn decompress(&self) -> Vec<u8> {
        let (packed, mut tar) =
            (fs::read(super::file(&format!("{}{}.tar.xz", self.folder, self.name))).unwrap(), Vec::new());
        lzma_rs::xz_decompress(&mut &packed[..], &mut tar).unwrap();
        tar
    }
}

/// A copy that runs.
pub struct Network {
    pub archive: &'static Archive,
    pub processes: Vec<Process>,
    /// Where node 1 listens now: other tests may have the ports of the archive.
    port: u16,
    folder: TempDir,
}

impl Network {
    /// Without a level, the nodes' files say nothing about one, as the first release wrote them.
    pub fn start(archive: &'static Archive, tar: &[u8], level: Option<u16>) -> Self {
        let (program, folder) = (binary::orderer().unwrap(), temporary_folder().unwrap());
        tar::Archive::new(tar).unpack(folder.path()).unwrap();
        let mut network = Self { archive, processes: Vec::new(), port: free_ports(archive.nodes + 1).unwrap(), folder };
        assert_is_valid(&network.keys().tls_authority());
        for id in network.ids() {
            let name = format!("{} at level {}, node {id}", archive.name, level.unwrap_or(5));
            network.start_process(&name, &program, id, &format!("nodes/o{id}/node.toml"), level);
        }
        if archive.has_frontend {
            let program = binary::frontend_shim().unwrap();
            network.start_process("frontend", &program, archive.nodes + 1, "frontends/f1/frontend.toml", None);
        }
        network
    }

    /// Carries a TOML file of the archive over to `orderer.yaml`, as the changelog tells an operator to, and starts the
    /// process with the paths and ports of this copy.
    fn start_process(&mut self, name: &str, program: &Path, id: u16, toml_file: &str, level: Option<u16>) {
        let toml_file = self.file(toml_file);
        let text = fs::read_to_string(&toml_file).unwrap().replace("@DATA@", self.folder.path().to_str().unwrap());
        let old: Value = toml::from_str(&text).unwrap();
        let mut file = SettingsFile::default();
        for (old_key, key) in KEYS {
            if let Some(value) = old.pointer(old_key) {
                file.set(key, value);
            }
        }
        if let Some(channels) = old["channel"].as_array() {
            file.set("BFT.Channels", channels.iter().map(|channel| &channel["genesis"]).collect::<Vec<_>>());
        }
        let moved = self.ids().map(|id| (address(self.archive.port, id), address(self.port, id)));
        file.set("General.TLS.Enabled", true)
            .set("General.ListenPort", self.port + id - 1)
            .set("BFT.Ordering.Level", level)
            .set_address_overrides(&moved.collect());
        let (path, mut command) = (toml_file.with_file_name(SETTINGS_FILE), Command::new(program));
        settings::write(&path, &file).unwrap();
        command.env_clear();
        let log = self.file(&format!("{id}.log"));
        self.processes.push(Process::start_with_settings(name, command, &path, &log).unwrap());
    }

    /// The nodes and the frontend.
    pub fn servers(&self) -> std::ops::RangeInclusive<u16> {
        1..=self.archive.nodes + u16::from(self.archive.has_frontend)
    }

    pub fn ids(&self) -> std::ops::RangeInclusive<u16> {
        1..=self.archive.nodes
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(self.archive.name).join(name)
    }

    pub fn endpoint(&self, id: u16) -> Endpoint {
        Endpoint::tls(&address(self.port, id), &self.keys().tls_authority(), None).unwrap()
    }

    pub fn user(&self, channel: &str) -> EnvelopeFactory {
        let (msp, msp_id) = self.keys().user();
        EnvelopeFactory::load(ChannelId::new(channel).unwrap(), &msp, msp_id).unwrap()
    }

    /// Does every node answer with a status of which this is true?
    pub async fn all_say(&self, is_so: impl Fn(&Value) -> bool) -> bool {
        for id in self.ids() {
            let status = frontend_shim::status::fetch(&self.file(&format!("nodes/o{id}/status.sock"))).await;
            if !status.is_ok_and(|status| is_so(&serde_json::to_value(status).unwrap())) {
                return false;
            }
        }
        true
    }

    fn keys(&self) -> CryptoFolder {
        CryptoFolder::at(&self.file("crypto"))
    }
}

impl Drop for Network {
    /// The logs go with the folder.
    fn drop(&mut self) {
        for process in &self.processes {
            println!("{}:\n{}", process.name(), tail(&process.log(), 10));
        }
        self.processes.iter().for_each(|process| assert_no_panic(process.name(), &process.log()));
    }
}

/// The keys in the archives' `node.toml` and `frontend.toml`, with their names in `orderer.yaml`.
const KEYS: [(&str, &str); 17] = [
    ("/data_dir", "FileLedger.Location"),
    ("/verification", "BFT.Verification"),
    ("/channels", "BFT.Channels"),
    ("/msp/dir", "General.LocalMSPDir"),
    ("/msp/id", "General.LocalMSPID"),
    ("/tls/certificate", "General.TLS.Certificate"),
    ("/tls/key", "General.TLS.PrivateKey"),
    ("/listen/0/tls/certificate", "General.TLS.Certificate"),
    ("/listen/0/tls/private_key", "General.TLS.PrivateKey"),
    ("/ordering/fault_model", "BFT.Ordering.FaultModel"),
    ("/ordering/delta", "BFT.Ordering.Delta"),
    ("/ordering/heavy", "BFT.Ordering.Heavy"),
    ("/ordering/leaders", "BFT.Ordering.Leaders"),
    ("/ordering/window", "BFT.Ordering.Window"),
    ("/ordering/tentative", "BFT.Ordering.Tentative"),
    ("/sockets/status", "BFT.Sockets.Status"),
    ("/status_socket", "BFT.Sockets.Status"),
];

fn address(first_port: u16, id: u16) -> String {
    format!("127.0.0.1:{}", first_port + id - 1)
}

/// All certificates of an archive have the dates of this one.
fn assert_is_valid(certificate: &Path) {
    let (_, pem) = x509_parser::pem::parse_x509_pem(&fs::read(certificate).unwrap()).unwrap();
    let validity = pem.parse_x509().unwrap().validity().clone();
    let (from, to) = (validity.not_before, validity.not_after);
    assert!(validity.is_valid(), "the archive's certificates need a clock between {from} and {to}");
}
