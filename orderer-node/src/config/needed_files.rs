//! The files that a process reads at its start, with the keys that name them.

use std::path::Path;

use super::keys::LISTENERS;
use super::model::{ClientListener, Config};
use super::services::TlsFiles;

/// Lists each file that the process needs, with the settings key that names it. If one key defaults to another key's
/// file, that file is listed first under the key that was written, so that an error names that key.
pub(super) fn needed_files<'a>(config: &'a Config, listeners: &'a [ClientListener]) -> Vec<(&'static str, &'a Path)> {
    let mut files = vec![("General.LocalMSPDir", config.msp.dir.as_path())];
    let of_clients = listeners.iter().map(|listener| (&listener.tls, [LISTENERS; 3]));
    for (tls, keys) in [(&config.tls, GENERAL)].into_iter().chain(of_clients) {
        // A gRPC listener needs the files of `ClientRootCAs` only if it requires client certificates.
        files.extend(
            tls.iter().flat_map(|tls| of_tls(tls, keys).take(if tls.client_auth_required { usize::MAX } else { 2 })),
        );
    }
    let server = config.cluster.as_ref().map(|_| (&config.mesh_identity, SERVER));
    for (identity, [certificate, key]) in server.into_iter().chain([(&config.mesh_client_identity, CLIENT)]) {
        files.extend([(certificate, identity.certificate.as_path()), (key, identity.key.as_path())]);
    }
    for (listener, keys) in [(&config.admin, ADMIN), (&config.operations, OPERATIONS)] {
        files.extend(listener.iter().filter_map(|it| it.tls.as_ref()).flat_map(|tls| of_tls(tls, keys)));
    }
    files.extend(config.channels.iter().map(|block| ("BFT.Channels", block.as_path())));
    files
}

fn of_tls<'a>(tls: &'a TlsFiles, keys: [&'static str; 3]) -> impl Iterator<Item = (&'static str, &'a Path)> {
    let [certificate, key, authorities] = keys;
    let own = [(certificate, tls.server.certificate.as_path()), (key, tls.server.key.as_path())];
    own.into_iter().chain(tls.client_root_cas.iter().map(move |file| (authorities, file.as_path())))
}

const GENERAL: [&str; 3] = ["General.TLS.Certificate", "General.TLS.PrivateKey", "General.TLS.ClientRootCAs"];
const SERVER: [&str; 2] = ["General.Cluster.ServerCertificate", "General.Cluster.ServerPrivateKey"];
const CLIENT: [&str; 2] = ["General.Cluster.ClientCertificate", "General.Cluster.ClientPrivateKey"];
const ADMIN: [&str; 3] = ["Admin.TLS.Certificate", "Admin.TLS.PrivateKey", "Admin.TLS.ClientRootCAs"];
const OPERATIONS: [&str; 3] =
    ["Operations.TLS.Certificate", "Operations.TLS.PrivateKey", "Operations.TLS.ClientRootCAs"];
