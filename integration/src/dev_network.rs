//! A test network that `orderer dev` runs.

pub(crate) mod run;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use orderer_node::dev::NetworkFile;
use tokio::sync::OwnedMutexGuard;

use self::run::DevRun;
use crate::binary::orderer;
use crate::crypto_folder::CryptoFolder;
use crate::fabric::FabricNetwork;
use crate::folder::{keep_for_inspection, temporary_folder};
use crate::machine::ports::alone;
use crate::process::{assert_no_panic, read_log};
use crate::site::{NodeAccess, NodeId, Site};

/// A running `dev` network. It dereferences to its [`Site`].
#[derive(Debug)]
pub struct DevNetwork {
    site: Site,
    run: DevRun,
    _alone: OwnedMutexGuard<()>,
}

impl Deref for DevNetwork {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl DevNetwork {
    /// Runs `orderer dev` with these arguments and a folder of its own, until every process takes envelopes.
    ///
    /// # Errors
    /// It ends, or takes too long.
    pub async fn start(arguments: &[&str]) -> anyhow::Result<Self> {
        let program = tokio::task::spawn_blocking(orderer).await??;
        Self::start_by(Command::new(program), arguments).await
    }

    /// The same with another program that has the command `dev`.
    ///
    /// # Errors
    /// As [`DevNetwork::start`].
    pub async fn start_by(program: Command, arguments: &[&str]) -> anyhow::Result<Self> {
        let alone = alone().await;
        let run = DevRun::start(program, temporary_folder()?, arguments).await?;
        Ok(Self { site: site(&run.file)?, run, _alone: alone })
    }

    /// The content of its `network.json`.
    #[must_use]
    pub const fn file(&self) -> &NetworkFile {
        &self.run.file
    }

    /// The temporary folder; the network's own is `data` in it.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.run.folder.path()
    }

    /// What Fabric's programs are told of it.
    #[must_use]
    pub fn for_fabric(&self) -> FabricNetwork {
        let orderers = self.file().nodes.iter().map(|node| node.address.clone()).collect();
        FabricNetwork { crypto: CryptoFolder::at(&self.file().crypto), orderers, folder: self.folder().to_owned() }
    }

    /// Asks it to stop, as Ctrl-C does, and returns its log.
    ///
    /// # Errors
    /// It does not stop, or says that something was wrong.
    pub async fn stop(mut self) -> anyhow::Result<String> {
        let (status, said) = tokio::task::spawn_blocking(move || (self.run.interrupt(), self.run.log())).await?;
        let status = status?;
        ensure!(status.success(), "orderer dev: {status}\n{said}");
        Ok(said)
    }
}

impl Drop for DevNetwork {
    fn drop(&mut self) {
        self.site.assert_serving_is_true(&self.site.ids());
        self.run.stop();
        let mut logs = vec![("orderer dev".to_owned(), self.run.log())];
        logs.extend(self.file().nodes.iter().map(|node| (node.name.clone(), read_log(&node.log))));
        logs.extend(self.file().frontends.iter().map(|frontend| (frontend.name.clone(), read_log(&frontend.log))));
        if std::thread::panicking() {
            keep_for_inspection(&mut self.run.folder, &logs);
        }
        logs.iter().for_each(|(name, log)| assert_no_panic(name, log));
    }
}

/// The nodes as a client sees them.
///
/// # Errors
/// A file that is named cannot be read.
pub(crate) fn site(file: &NetworkFile) -> anyhow::Result<Site> {
    let access = |(node, id)| {
        let orderer_node::dev::NodeEntry { address, status_socket, broadcast_socket, tls_ca, .. } = Clone::clone(node);
        (id, NodeAccess { address, authority: tls_ca, broadcast_socket, status_socket })
    };
    site_of(file, file.nodes.iter().zip(1..).map(access).collect())
}

/// The standalone frontends as a client sees them, by their numbers.
///
/// # Errors
/// A file that is named cannot be read.
pub(crate) fn frontends(file: &NetworkFile) -> anyhow::Result<Site> {
    let access = |(frontend, id)| {
        let orderer_node::dev::FrontendEntry { address, status_socket, tls_ca, .. } = Clone::clone(frontend);
        // They have no socket for clients.
        (id, NodeAccess { address, authority: tls_ca, broadcast_socket: PathBuf::new(), status_socket })
    };
    site_of(file, file.frontends.iter().zip(1..).map(access).collect())
}

fn site_of(file: &NetworkFile, access: BTreeMap<NodeId, NodeAccess>) -> anyhow::Result<Site> {
    let user = file.user(&file.channel)?;
    let genesis = fs::read(&file.genesis).with_context(|| format!("cannot read {}", file.genesis.display()))?;
    Ok(Site { genesis: genesis.into(), user, access })
}
