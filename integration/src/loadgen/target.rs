//! The service to load: its endpoints, the client identity, its known configuration.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use blockcutter::Verification;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningIdentity;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use orderer_node::config::load_file;
use orderer_node::dev::{ChannelEntry, NetworkFile, NodeEntry, ProcessEntry};
use replica_host::journal::Durability;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;

use super::args::LoadgenArgs;
use super::metrics::process::NamedProcess;
use super::metrics::stages::StatusSocket;
use super::plan::ArgsError;

/// An ordering service.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// Each serves Broadcast and Deliver.
    pub(crate) endpoints: Vec<Endpoint>,
    /// For each channel one that signs as a client of it; at least one.
    pub(crate) factories: Vec<EnvelopeFactory>,
    /// Whose processor time is measured.
    pub(crate) processes: Vec<NamedProcess>,
    /// Where those of them that have one say what they do.
    pub(crate) status_sockets: Vec<StatusSocket>,
    pub(crate) background: Background,
}

/// What cannot be seen through Fabric's interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Background {
    /// What orders.
    pub(crate) orderer: String,
    /// How many nodes, if known.
    pub(crate) nodes: Option<usize>,
    /// Who checks which signatures.
    pub(crate) verification: String,
    /// What is on the disk when.
    pub(crate) durability: String,
    /// How many consensus instances may be open at once.
    pub(crate) instances_open_max: Option<u64>,
}

/// What a frontend inside this process needs.
pub(crate) struct Inside {
    /// Genesis blocks of the channels, in their order.
    pub(crate) genesis: Vec<Bytes>,
    /// A certificate that the nodes let in as a frontend's.
    pub(crate) identity: TlsIdentity,
    /// An identity that may read the channels.
    pub(crate) enrolment: SigningIdentity,
    /// What the nodes share.
    pub(crate) settings: GroupSettings,
}

impl Target {
    /// Finds out.
    ///
    /// # Errors
    /// Nobody is named, or a file is not what it should be.
    pub(crate) fn resolve(args: &LoadgenArgs) -> anyhow::Result<Self> {
        let mut target = match &args.network {
            Some(file) => Self::from_network(file, &args.channels).with_context(|| file.display().to_string())?,
            None => Self::from_endpoints(args)?,
        };
        target.processes.extend(args.processes.iter().cloned());
        Ok(target)
    }

    /// The channels, in their order.
    pub(crate) fn channels(&self) -> impl Iterator<Item = &ChannelId> {
        self.factories.iter().map(EnvelopeFactory::channel)
    }

    fn from_network(file: &Path, named: &[ChannelId]) -> anyhow::Result<Self> {
        let network = NetworkFile::read(file)?;
        ensure!(!network.nodes.is_empty(), "a network without nodes");
        let whose = match network.frontends.len() {
            0 => "embedded frontends".to_owned(),
            count => format!("{count} frontends of their own"),
        };
        let process = |one: ProcessEntry<'_>| NamedProcess { name: one.name.to_owned(), pid: one.pid };
        let socket = |one: ProcessEntry<'_>| StatusSocket { name: one.name.to_owned(), path: one.status_socket.into() };
        let channels = channels(&network, named)?;
        Ok(Self {
            status_sockets: network.processes().map(socket).collect(),
            endpoints: network.entry_points().map(ProcessEntry::endpoint).collect::<Result<_, _>>()?,
            factories: channels.iter().map(|channel| network.user(&channel.name)).collect::<Result<_, _>>()?,
            processes: network.processes().map(process).collect(),
            background: Background {
                orderer: format!("orderer dev, {} nodes with {whose}", network.nodes.len()),
                nodes: Some(network.nodes.len()),
                verification: verification(&network.nodes)?,
                durability: durability(&network.nodes)?,
                instances_open_max: Some(network.ordering.window()),
            },
        })
    }

    fn from_endpoints(args: &LoadgenArgs) -> anyhow::Result<Self> {
        let (Some(msp), Some(mspid), [_, ..]) = (&args.msp, &args.mspid, &args.channels[..]) else {
            return Err(ArgsError::NoTarget.into());
        };
        let tcp = |address: &String| match &args.tls_ca {
            Some(authorities) => Endpoint::tls(address, authorities, None),
            None => Ok(Endpoint::tcp(address)),
        };
        let mut endpoints = args.endpoints.iter().map(tcp).collect::<Result<Vec<_>, _>>()?;
        endpoints.extend(args.unix_sockets.iter().map(|path| Endpoint::unix(path)));
        if endpoints.is_empty() {
            return Err(ArgsError::NoTarget.into());
        }
        let names: Vec<&str> = endpoints.iter().map(Endpoint::name).collect();
        let background = Background {
            orderer: format!("at {}", names.join(", ")),
            nodes: None,
            verification: UNKNOWN.to_owned(),
            durability: UNKNOWN.to_owned(),
            instances_open_max: None,
        };
        let factory = |channel: &ChannelId| EnvelopeFactory::load(channel.clone(), msp, mspid);
        let factories = args.channels.iter().map(factory).collect::<Result<_, _>>()?;
        Ok(Self { endpoints, factories, processes: Vec::new(), status_sockets: Vec::new(), background })
    }
}

impl Inside {
    /// Reads it from a network.json; `named` channels, or all.
    ///
    /// # Errors
    /// A node verifies signatures, which envelopes of this kind do not have, or a file is not what it should be.
    pub(crate) fn from_network(file: &Path, named: &[ChannelId]) -> anyhow::Result<Self> {
        let network = NetworkFile::read(file)?;
        let mut identity = None;
        for NodeEntry { name, config: path, .. } in &network.nodes {
            let config = load_file(path)?;
            ensure!(
                config.verification == Verification::Frontends,
                "{name} verifies every signature and would take no unsigned envelope: --opaque needs `BFT.Verification: frontends` in {}",
                path.display()
            );
            let files = config.mesh_identity;
            if identity.is_none() {
                identity = Some(TlsIdentity::load(&files.certificate, &files.key)?);
            }
        }
        let read = |channel: ChannelEntry| {
            let block =
                fs::read(&channel.genesis).with_context(|| format!("cannot read {}", channel.genesis.display()))?;
            Ok(Bytes::from(block))
        };
        let genesis = channels(&network, named)?.into_iter().map(read).collect::<anyhow::Result<_>>()?;
        let identity = identity.context("no node has a certificate for TLS")?;
        let node = network.nodes.first().context("a network without nodes")?;
        let enrolment = LocalMsp::load(&node.msp_dir, &node.msp_id)?.identity().clone();
        Ok(Self { genesis, identity, enrolment, settings: network.ordering })
    }
}

/// The channels of a network that are named, or all of them.
fn channels(network: &NetworkFile, named: &[ChannelId]) -> anyhow::Result<Vec<ChannelEntry>> {
    let mut known = network.channels.clone();
    if known.is_empty() {
        known.push(ChannelEntry { name: network.channel.clone(), genesis: network.genesis.clone() });
    }
    let find = |name: &ChannelId| {
        let found = known.iter().find(|channel| channel.name == name.as_str());
        found.cloned().with_context(|| format!("the network has no channel {name}"))
    };
    if named.is_empty() { Ok(known) } else { named.iter().map(find).collect() }
}

fn verification(nodes: &[NodeEntry]) -> anyhow::Result<String> {
    let mut found = BTreeSet::new();
    for node in nodes {
        found.insert(match load_file(&node.config)?.verification {
            Verification::Full => "client signatures against Writers by the frontend and by every node",
            Verification::Frontends => "client signatures against Writers by the frontend alone",
        });
    }
    Ok(Vec::from_iter(found).join("; on some nodes: "))
}

fn durability(nodes: &[NodeEntry]) -> anyhow::Result<String> {
    let mut found = BTreeSet::new();
    for node in nodes {
        found.insert(match load_file(&node.config)?.durability {
            Durability::Full => "journal synced to disk before a node's word leaves it",
            Durability::None => "journal not synced",
        });
    }
    Ok(Vec::from_iter(found).join("; on some nodes: "))
}

const UNKNOWN: &str = "not known to the load generator";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::path::PathBuf;

    use clap::Parser as _;

    use super::*;
    use crate::loadgen::material;

    fn resolve(line: &str) -> anyhow::Result<Target> {
        let args = std::iter::once("loadgen").chain(line.split_ascii_whitespace());
        Target::resolve(&LoadgenArgs::try_parse_from(args).unwrap())
    }

    fn client() -> String {
        let msp = material::user_msp();
        format!("--msp {} --mspid Org1MSP --channel c --channel d", msp.display())
    }

    #[test]
    fn somebody_must_be_named() {
        for line in ["", &client()] {
            let error = resolve(line).unwrap_err();
            assert_eq!(error.downcast_ref(), Some(&ArgsError::NoTarget), "{error:#}");
        }
    }

    #[test]
    fn any_orderer_will_do() {
        let ca = material::tls_authority();
        let line =
            format!("--endpoint a:1 --endpoint b:2 --unix /s --tls-ca {} --pid o1=42 {}", ca.display(), client());
        let target = resolve(&line).unwrap();
        let names: Vec<&str> = target.endpoints.iter().map(Endpoint::name).collect();
        assert_eq!(names, ["a:1", "b:2", "/s"]);
        assert_eq!(target.processes, [NamedProcess { name: "o1".to_owned(), pid: 42 }]);
        assert_eq!(target.background.nodes, None);
        assert_eq!(target.channels().map(ChannelId::as_str).collect::<Vec<_>>(), ["c", "d"]);
    }

    #[test]
    fn files_that_are_not_there_are_named() {
        for (line, name) in [
            ("--network /nowhere/network.json".to_owned(), "/nowhere/network.json"),
            (format!("--endpoint a:1 --tls-ca /nowhere/ca.crt {}", client()), "/nowhere/ca.crt"),
            ("--endpoint a:1 --msp /nowhere/msp --mspid O --channel c".to_owned(), "/nowhere/msp"),
        ] {
            let error = format!("{:#}", resolve(&line).unwrap_err());
            assert!(error.contains(name), "{error}");
        }
    }

    fn network(more: &str) -> NetworkOnDisk {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("orderer.yaml");
        let keys = material::orderer(1);
        crate::settings::write(&config, &crate::settings::on_loopback(1, &keys)).unwrap();
        let node = NodeEntry {
            name: "o1".to_owned(),
            address: "127.0.0.1:1".to_owned(),
            pid: 41,
            status_socket: "s".into(),
            broadcast_socket: "b".into(),
            tls_ca: material::tls_authority(),
            msp_dir: keys.join("msp"),
            msp_id: material::ORDERER_MSP_ID.to_owned(),
            config,
            log: "l".into(),
            data_dir: "d".into(),
            site: None,
        };
        let msp = material::user_msp();
        let text = format!(
            "{{\"channel\": \"one\", \"genesis\": \"{genesis}\", \"crypto\": \"c\", \"pid\": 40, \"nodes\": [{node}], {more}
              \"client\": {{\"msp_dir\": \"{msp}\", \"msp_id\": \"Org1MSP\"}}}}",
            genesis = folder.path().join("one.block").display(),
            node = serde_json::to_string(&node).unwrap(),
            msp = msp.display()
        );
        fs::write(folder.path().join("one.block"), "block one").unwrap();
        fs::write(folder.path().join("network.json"), text).unwrap();
        NetworkOnDisk(folder)
    }

    struct NetworkOnDisk(tempfile::TempDir);

    impl NetworkOnDisk {
        fn file(&self) -> PathBuf {
            self.0.path().join("network.json")
        }

        fn resolve(&self, line: &str) -> anyhow::Result<Target> {
            resolve(&format!("--network {} {line}", self.file().display()))
        }
    }

    #[test]
    fn a_network_may_have_several_channels_and_frontends_of_their_own() {
        let plain = network("").resolve("").unwrap();
        assert_eq!(plain.channels().map(ChannelId::as_str).collect::<Vec<_>>(), ["one"]);
        assert_eq!(plain.endpoints.iter().map(Endpoint::name).collect::<Vec<_>>(), ["127.0.0.1:1"]);
        let ca = material::tls_authority();
        let more = network(&format!(
            "\"channels\": [{{\"name\": \"one\", \"genesis\": \"a\"}}, {{\"name\": \"two\", \"genesis\": \"b\"}}],
             \"frontends\": [{{\"name\": \"f1\", \"address\": \"127.0.0.1:2\", \"pid\": 42, \"status_socket\": \"s\", \"config\": \"c\",
               \"tls_ca\": \"{}\", \"log\": \"l\"}}],",
            ca.display()
        ));
        let all = more.resolve("").unwrap();
        assert_eq!(all.channels().map(ChannelId::as_str).collect::<Vec<_>>(), ["one", "two"]);
        assert_eq!(all.endpoints.iter().map(Endpoint::name).collect::<Vec<_>>(), ["127.0.0.1:2"]);
        assert_eq!(all.processes.iter().map(|process| process.pid).collect::<Vec<_>>(), [41, 42]);
        let one = more.resolve("--channel two").unwrap();
        assert_eq!(one.channels().map(ChannelId::as_str).collect::<Vec<_>>(), ["two"]);
        let error = format!("{:#}", more.resolve("--channel three").unwrap_err());
        assert!(error.ends_with("the network has no channel three"), "{error}");
    }

    #[test]
    fn nodes_that_verify_are_not_sent_unsigned_envelopes() {
        let network = network("");
        let error = Inside::from_network(&network.file(), &[]).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(error.starts_with("o1 verifies every signature") && error.ends_with("orderer.yaml"), "{error}");
        let config = network.0.path().join("orderer.yaml");
        crate::settings::set(&config, "BFT.Verification", "frontends").unwrap();
        let inside = Inside::from_network(&network.file(), &[]).unwrap();
        assert_eq!(inside.genesis, [Bytes::from_static(b"block one")]);
    }
}
