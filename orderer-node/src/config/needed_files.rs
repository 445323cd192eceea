//! The files that a node reads at its start, with the keys that name them.

use std::path::Path;

use super::{Resolved, TlsFiles};

/// A file or folder, with its key in each form of the configuration.
pub(super) struct NeededFile<'a> {
    pub(super) path: &'a Path,
    pub(super) yaml_key: &'static str,
    pub(super) toml_key: &'static str,
}

/// A file that a key has by default from another comes first under the key that was written.
pub(super) fn needed_files(config: &Resolved) -> Vec<NeededFile<'_>> {
    let mut files = vec![needed(&config.msp.dir, ("General.LocalMSPDir", "msp.dir"))];
    if let Some(tls) = &config.tls {
        // Without client authentication this listener does not read the authorities.
        files.extend(of_tls(tls, GENERAL).take(if tls.client_auth_required { usize::MAX } else { 2 }));
    }
    for (identity, [certificate, key]) in [(&config.mesh_identity, SERVER), (&config.mesh_client_identity, CLIENT)] {
        files.extend(identity.iter().flat_map(|it| [needed(&it.certificate, certificate), needed(&it.key, key)]));
    }
    for (listener, keys) in [(&config.admin, ADMIN), (&config.operations, OPERATIONS)] {
        files.extend(listener.iter().filter_map(|it| it.tls.as_ref()).flat_map(|tls| of_tls(tls, keys)));
    }
    files.extend(config.channels.iter().map(|block| needed(block, ("BFT.Channels", "channels"))));
    files
}

fn of_tls(tls: &TlsFiles, [certificate, key, authorities]: [Keys; 3]) -> impl Iterator<Item = NeededFile<'_>> {
    let own = [needed(&tls.server.certificate, certificate), needed(&tls.server.key, key)];
    own.into_iter().chain(tls.client_root_cas.iter().map(move |file| needed(file, authorities)))
}

fn needed(path: &Path, (yaml_key, toml_key): Keys) -> NeededFile<'_> {
    NeededFile { path, yaml_key, toml_key }
}

type Keys = (&'static str, &'static str);

const GENERAL: [Keys; 3] = [
    ("General.TLS.Certificate", "tls.certificate"),
    ("General.TLS.PrivateKey", "tls.key"),
    ("General.TLS.ClientRootCAs", "tls.client_root_cas"),
];
const SERVER: [Keys; 2] =
    [("General.Cluster.ServerCertificate", "cluster.certificate"), ("General.Cluster.ServerPrivateKey", "cluster.key")];
const CLIENT: [Keys; 2] =
    [("General.Cluster.ClientCertificate", "cluster.certificate"), ("General.Cluster.ClientPrivateKey", "cluster.key")];
const ADMIN: [Keys; 3] = [
    ("Admin.TLS.Certificate", "admin.certificate"),
    ("Admin.TLS.PrivateKey", "admin.key"),
    ("Admin.TLS.ClientRootCAs", "admin.client_root_cas"),
];
const OPERATIONS: [Keys; 3] = [
    ("Operations.TLS.Certificate", "operations.certificate"),
    ("Operations.TLS.PrivateKey", "operations.key"),
    ("Operations.TLS.ClientRootCAs", "operations.client_root_cas"),
];
