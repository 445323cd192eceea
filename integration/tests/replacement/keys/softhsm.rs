//! A SoftHSM token for the signing key of one orderer.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use fabric_channel::Certificate;
use integration::skip::say_skipped;
use orderer_node::config::SettingsFile;
use sha2::{Digest as _, Sha256};
use skips::deadline::InTime as _;
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};

use super::reissue::{Pair, run};
use crate::orderers::Orderers;

pub const LABEL: &str = "orderer";
pub const PIN: &str = "71811222";

/// The vendor's library.
#[derive(Clone, Copy)]
pub struct SoftHsm(&'static str);

pub struct Token {
    library: &'static str,
    /// Holds the token's files, apart from the node's disk.
    pub folder: PathBuf,
    id: u16,
    pair: Pair,
}

/// What a key in a token may do besides signing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// Nothing, like the keys that Fabric generates.
    Sign,
    Derive,
}

impl SoftHsm {
    /// Without it, says that `what` is not tried.
    pub fn find(what: &str) -> Option<Self> {
        let has_tools =
            ["softhsm2-util", "pkcs11-tool"].iter().all(|tool| Command::new(tool).arg("-h").output_in_time().is_ok());
        let library = LIBRARIES.into_iter().find(|library| has_tools && Path::new(library).exists());
        if library.is_none() {
            say_skipped(&format!("{what}: the packages softhsm2 and opensc are not installed"));
        }
        library.map(Self)
    }

    /// A new token with a copy of a node's signing key, under its SKI. The node does not use it yet.
    pub fn import(self, orderers: &Orderers, id: u16, usage: Usage) -> Token {
        let folder = PathBuf::from(orderers.file(&format!("token-{id}")));
        let token = Token { library: self.0, folder, id, pair: Pair::signing(&orderers.keys, id) };
        fs::create_dir_all(&token.folder).unwrap();
        fs::write(token.settings(), format!("directories.tokendir = {}\n", token.folder.display())).unwrap();
        let init = ["--init-token", "--free", "--label", LABEL, "--pin", PIN, "--so-pin", "12345678"];
        run(Command::new("softhsm2-util").env(SETTINGS, token.settings()).args(init));

        let certificate = Certificate::from_pem(&fs::read(&token.pair.certificate).unwrap()).unwrap();
        let (_, spki) = SubjectPublicKeyInfo::from_der(certificate.spki_der()).unwrap();
        let ski = hex::encode(Sha256::digest(&spki.subject_public_key.data));
        let public = token.folder.with_extension("der");
        fs::write(&public, certificate.spki_der()).unwrap();
        let mut private = token.tool(&["--type", "privkey", "--id", &ski, "--sensitive", "--usage-sign"]);
        run(private.args((usage == Usage::Derive).then_some("--usage-derive")).arg("-w").arg(&token.pair.key));
        // Fabric's orderer wants the public key too.
        run(token.tool(&["--type", "pubkey", "--id", &ski, "-w"]).arg(public));
        token
    }
}

impl Token {
    /// From its next start on, the node has Fabric's settings for this token.
    pub fn configure(&self, orderers: &mut Orderers) {
        let id = self.id..=self.id;
        orderers.set(id.clone(), SETTINGS, &self.settings().display().to_string());
        orderers.set(id.clone(), "ORDERER_GENERAL_BCCSP_DEFAULT", "PKCS11");
        for (name, value) in
            [("LIBRARY", self.library), ("LABEL", LABEL), ("PIN", PIN), ("HASH", "SHA2"), ("SECURITY", "256")]
        {
            orderers.set(id.clone(), &format!("ORDERER_GENERAL_BCCSP_PKCS11_{name}"), value);
        }
    }

    /// As [`Self::configure`], but these `CKR_` codes answer the creation of an object, the derivation of a key and the
    /// opening of a read-only session. Zero lets a call through. The workspace does not build without a C compiler.
    pub fn configure_restricted(&self, orderers: &mut Orderers, codes: [u32; 3]) {
        let [source, library] = ["c", "so"].map(|ending| self.folder.with_extension(ending));
        if !library.exists() {
            fs::write(&source, include_str!("restricted.c")).unwrap();
            run(Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source).arg("-ldl"));
        }
        self.configure(orderers);
        let mut set = |name: &str, value: &str| orderers.set(self.id..=self.id, name, value);
        set("ORDERER_GENERAL_BCCSP_PKCS11_LIBRARY", &library.display().to_string());
        set("TOKEN_LIBRARY", self.library);
        for (name, code) in ["TOKEN_CREATE", "TOKEN_DERIVE", "TOKEN_READ_ONLY"].into_iter().zip(codes) {
            set(name, &code.to_string());
        }
    }

    /// Has a standalone frontend use this token. Returns the section for its configuration file.
    pub fn configure_frontend(&self, command: &mut Command, file: &mut SettingsFile) {
        command.env(SETTINGS, self.settings());
        let token = serde_json::json!({"Library": self.library, "Label": LABEL, "Pin": PIN});
        file.set("General.BCCSP.Default", "PKCS11").set("General.BCCSP.PKCS11", token);
    }

    /// Leaves the token as the only place of the key.
    pub fn delete_keystore(&self) {
        fs::remove_dir_all(self.pair.key.parent().unwrap()).unwrap();
    }

    /// The labels of the data objects.
    pub fn secrets(&self) -> Vec<String> {
        let listed = run(&mut self.tool(&["--list-objects", "--type", "data"]));
        let labels = listed.lines().filter_map(|line| line.trim().strip_prefix("label:"));
        labels.map(|label| label.trim().trim_matches('\'').to_owned()).collect()
    }

    pub fn delete_secret(&self) {
        run(&mut self.tool(&["--delete-object", "--type", "data", "--label", &self.secrets()[0]]));
    }

    fn tool(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("pkcs11-tool");
        command.env(SETTINGS, self.settings());
        command.args(["--module", self.library, "--token-label", LABEL, "--login", "--pin", PIN]).args(arguments);
        command
    }

    fn settings(&self) -> PathBuf {
        self.folder.with_extension("conf")
    }
}

const SETTINGS: &str = "SOFTHSM2_CONF";

const LIBRARIES: [&str; 3] =
    ["/usr/lib/softhsm/libsofthsm2.so", "/usr/lib64/pkcs11/libsofthsm2.so", "/usr/local/lib/softhsm/libsofthsm2.so"];
