//! Settings whose meaning depends on the files that exist.

use std::path::PathBuf;

use frontend_shim::traces::TraceSettings;

use super::*;

/// A working directory, with the configuration in `config/`.
struct Machine(tempfile::TempDir);

impl Machine {
    fn with(files: &[&str]) -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        ["config/msp/file", "config/tls/server.crt", "config/tls/server.key"].iter().for_each(|file| machine.add(file));
        files.iter().for_each(|file| machine.add(file));
        let admin = "  TLS: {Enabled: true, Certificate: a.crt, PrivateKey: a.key, ClientAuthRequired: true}\n";
        let text = format!("{MINIMAL}{admin}FileLedger: {{Location: ../data}}\n");
        std::fs::write(machine.path("config/orderer.yaml"), text).unwrap();
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn add(&self, file: &str) {
        std::fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        std::fs::write(self.path(file), "").unwrap();
    }

    fn load(&self, variables: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
        load_for(Program::Node, &environment(&[&[("FABRIC_CFG_PATH", "config")], variables].concat()), self.0.path())
    }

    /// Where the journals are, and where a start moves them, if `Consensus.WALDir` is `wal`.
    fn journals(&self, more: &[(&str, &str)]) -> (Option<PathBuf>, Option<JournalMove>) {
        let variables =
            environment(&[&[("FABRIC_CFG_PATH", "config"), ("ORDERER_CONSENSUS_WALDIR", "wal")], more].concat());
        let loaded = load(&variables, self.0.path()).unwrap();
        let fabric = loaded.config.fabric_folders.clone();
        (loaded.config.journal_dir, fabric.journal_move)
    }
}

#[test]
fn files_are_found_in_the_working_directory_where_fabric_looks_there() {
    let machine = Machine::with(&["a.crt", "config/a.key", "b.crt", "config/b.crt", "c.crt"]);
    let loaded = machine.load(&[("ORDERER_ADMIN_TLS_CLIENTROOTCAS", "b.crt, c.crt")]).unwrap();
    let tls = loaded.config.admin.unwrap().tls.unwrap();
    assert_eq!(tls.server, CertificateFiles { certificate: machine.path("a.crt"), key: machine.path("config/a.key") });
    assert_eq!(tls.client_root_cas, [machine.path("config/b.crt"), machine.path("c.crt")]);
    let [both] = &loaded.notices[..] else { panic!("{:?}", loaded.notices) };
    assert!(both.text.contains("config/b.crt is used, where Fabric uses"), "{both:?}");
    assert!(machine.load(&[("ORDERER_GENERAL_TLS_CERTIFICATE", "c.crt")]).is_err(), "Fabric looks beside the file");
}

#[test]
fn the_audit_log_and_the_traces_are_read() {
    let (machine, dir) = (Machine::with(&["a.crt", "a.key"]), ("ORDERER_BFT_AUDIT_DIR", "/audit"));
    let roots = ("ORDERER_ADMIN_TLS_CLIENTROOTCAS", "a.crt");
    let variables = environment(&[("FABRIC_CFG_PATH", "config"), roots, dir, ("OTEL_X", "y")]);
    let Config { audit, traces, .. } = load(&variables, machine.0.path()).unwrap().config;
    assert_eq!(traces, TraceSettings::from_variables([("OTEL_X", "y")]));
    assert_eq!(audit.unwrap().dir, Path::new("/audit"));
}

#[test]
fn signature_tables_are_on_unless_they_are_turned_off() {
    let machine = Machine::with(&["a.crt", "a.key"]);
    let is_off = |variable| {
        let variables =
            environment(&[("FABRIC_CFG_PATH", "config"), ("ORDERER_ADMIN_TLS_CLIENTROOTCAS", "a.crt"), variable]);
        load(&variables, machine.0.path()).ok().map(|loaded| !loaded.config.signature_tables)
    };
    assert_eq!(is_off(("OTHER", "false")), Some(false));
    assert_eq!(is_off(("ORDERER_BFT_SIGNATURETABLES", "false")), Some(true));
    assert_eq!(is_off(("ORDERER_BFT_SIGNATURETABLES", "never")), None);
}

#[test]
fn a_missing_file_is_named_with_its_key_and_its_line_or_variable() {
    let machine = Machine::with(&["a.crt"]);
    let error = machine.load(&[]).unwrap_err().to_string();
    assert!(error.contains("orderer.yaml:8: Admin.TLS.PrivateKey names \""), "{error}");
    assert!(error.contains("No such file") && error.ends_with("the working directory was tried too"), "{error}");
    let error = machine.load(&[("ORDERER_GENERAL_TLS_PRIVATEKEY", "tls/server.key\r")]).unwrap_err().to_string();
    assert!(error.starts_with("ORDERER_GENERAL_TLS_PRIVATEKEY: General.TLS.PrivateKey names "), "{error}");
    assert!(error.contains(r"server.key\r"), "{error}");
    machine.add("a.key");
    machine.load(&[("ORDERER_GENERAL_TLS_CLIENTROOTCAS", "never-read.crt")]).unwrap();
}

#[test]
fn a_keystore_that_fabric_ignores_need_not_exist() {
    let machine = Machine::with(&["a.crt", "a.key", "keys/key"]);
    let keystore = |name: &str, folder: &str| {
        let variable = format!("ORDERER_GENERAL_BCCSP_SW_FILEKEYSTORE_{name}");
        machine.load(&[(&variable, folder)]).unwrap().config.msp.keystore
    };
    assert_eq!(keystore("KEYSTORE", "nowhere"), machine.path("config/msp/keystore"));
    assert_eq!(keystore("KEYSTORE", "keys"), machine.path("keys"));
    assert_eq!(keystore("KEYSTOREPATH", "keys"), machine.path("keys"));
}

#[test]
fn new_journals_never_go_into_fabrics_folder() {
    let machine = Machine::with(&["a.crt", "a.key"]);
    assert_eq!(machine.journals(&[]), (None, None), "Fabric was never here");
    machine.add("wal/channel/0000000000000000-0000000000000000.wal");
    assert_eq!(machine.journals(&[]), (None, None));
    let own = [("ORDERER_BFT_JOURNALDIR", "disk")];
    assert_eq!(machine.journals(&own), (Some(machine.path("config/disk")), None));
    machine.add(&format!("data/groups/{}/journal/journal-000001.log", "a".repeat(64)));
    assert_eq!(machine.journals(&own), (None, None), "those in the data folder stay");
}

#[test]
fn journals_in_fabrics_folder_are_found_and_moved_unless_our_own_key_names_it() {
    let journal = format!("wal/{}/journal-000001.log", "a".repeat(64));
    let machine = Machine::with(&["a.crt", "a.key", "wal/channel/0.wal", &journal, "config/wal/other"]);
    let wal = machine.path("wal");
    assert_eq!(machine.journals(&[]), (Some(wal.clone()), Some(JournalMove { from: wal.clone(), to: None })));
    let own = [("ORDERER_BFT_JOURNALDIR", wal.to_str().unwrap())];
    assert_eq!(machine.journals(&own), (Some(wal.clone()), None));
}

#[test]
fn a_start_learns_of_fabrics_log_although_its_folder_is_not_used() {
    let machine = Machine::with(&["a.crt", "a.key", "wal/ch/0000000000000001.wal"]);
    let roots = ("ORDERER_ADMIN_TLS_CLIENTROOTCAS", "a.crt");
    let variables = environment(&[("FABRIC_CFG_PATH", "config"), roots, ("ORDERER_CONSENSUS_WALDIR", "wal")]);
    let config = load(&variables, machine.0.path()).unwrap().config;
    assert_eq!((config.journal_dir, config.fabric_folders.wal), (None, Some(machine.path("wal"))));
}

#[test]
fn journals_in_two_places_stop_the_node() {
    let group = "a".repeat(64);
    let inside = format!("data/groups/{group}/journal/journal-000001.log");
    let machine = Machine::with(&["a.crt", "a.key", &inside, &format!("wal/{group}/lock")]);
    assert_eq!(machine.journals(&[]).0, None, "the folder that a failed start has left is no journal");
    machine.add(&format!("wal/{group}/journal-000007.log"));
    let error = machine.load(&[("ORDERER_CONSENSUS_WALDIR", "wal")]).unwrap_err().to_string();
    assert!(error.contains("Consensus.WALDir holds journals") && error.contains("vote twice"), "{error}");
    assert!(!error.contains("delete"), "the older journal may be the only one with votes: {error}");
}

#[test]
fn a_key_in_the_place_of_its_path_is_not_shown() {
    let machine = Machine::with(&["a.crt", "a.key"]);
    for key in ["-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----", "LS0tLS1CRUdJTiBQc2VjcmV0"] {
        let error = machine.load(&[("ORDERER_GENERAL_TLS_PRIVATEKEY", key)]).unwrap_err().to_string();
        assert!(error.contains("the content of a file") && !error.contains("c2VjcmV0"), "{error}");
        // The command `config` opens no file, and would print the value as a path.
        let error = parse_with(MINIMAL, &[("ORDERER_GENERAL_TLS_PRIVATEKEY", key)]).unwrap_err().to_string();
        assert!(error.contains("the content of a file") && !error.contains("c2VjcmV0"), "{error}");
    }
}
