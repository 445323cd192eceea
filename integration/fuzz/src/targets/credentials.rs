//! Fuzzes the file in which a node keeps the credentials of frontends.

use std::sync::Arc;

use mod_smart::codec::Writer;
use orderer_node::keys::NodeKeyring;
use orderer_node::keys::credential_store::CredentialStore;
use replica_host::disk::MemDisk;

use super::mesh::{credential, keyring};
use crate::fixtures::GROUP;
use crate::outcome::Outcome;
use crate::sealed;
use crate::target::{Heap, Seed, Target};

pub const CREDENTIALS: Target = Target {
    name: "credential_file",
    about: "the credentials of frontends under a right checksum: only genuine ones are believed",
    run: credentials,
    seeds: || {
        let genuine = credential(1);
        vec![Seed::new("none", credential_body(&[])), Seed::new("one", credential_body(&[genuine]))]
    },
    heap: Heap::MEDIUM,
    test_runs: 5_000,
};

fn credentials(input: &[u8]) -> Outcome {
    let disk = MemDisk::default();
    disk.plant("credentials", &sealed::summed_before(input));
    let keyring: NodeKeyring = keyring();
    match CredentialStore::open(Arc::new(disk), GROUP, &keyring) {
        Ok(_) => {
            let believed = keyring.credentials();
            for credential in &believed {
                credential.verify(GROUP).expect("a credential is believed that does not verify");
            }
            Outcome::accepted(if believed.is_empty() { "nobody is believed" } else { "some are believed" })
        }
        Err(error) => Outcome::refused(error),
    }
}

/// The file of credentials without its checksum.
fn credential_body(credentials: &[replica_host::keys::frontend::Credential]) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.raw(b"frontds1");
    writer.raw(&GROUP.0);
    writer.count(credentials.len());
    credentials.iter().for_each(|credential| credential.encode(&mut writer));
    writer.finish().to_vec()
}
