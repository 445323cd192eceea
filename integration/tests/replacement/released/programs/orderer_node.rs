//! A user of `orderer-node`: a program that embeds a node or a development network.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use clap::Parser;
use fabric_proto::common::{Block, Status};
use fabric_proto::{ChannelId, Envelope};
use integration::dev_network::DevNetwork;
use integration::material::{self, Cutting};
use integration::ports::{free_ports, is_free};
use integration::site::wait_until;
use orderer_node::client::{BroadcastClient, Content, DeliverClient, Endpoint, EnvelopeFactory, Seek};
use orderer_node::config::{Config, Resolved};
use orderer_node::dev::{self, DevArgs, NetworkFile};
use orderer_node::fabric_ledger::{FabricBlocks, chains};
use orderer_node::fault::Faults;
use orderer_node::operations::FixedLogSpec;
use orderer_node::{error_text, node, status};
use tokio_util::sync::CancellationToken;

use super::embedder::Embedder;
use super::{ORDERER, fixture};

/// Runs until the process gets a signal.
async fn run_a_node(file: &Path) -> Result<(), String> {
    let config = Config::load(file).map_err(|error| error.to_string())?;
    let log = Arc::new(FixedLogSpec(config.log.clone()));
    node::run(config, log).await.map_err(|error| error_text::describe(&error))
}

async fn join_and_leave(config: &Resolved, genesis: Bytes) -> anyhow::Result<()> {
    let ((faults, _reports), shutdown) = (Faults::channel(), CancellationToken::new());
    let registrar = node::start(config, Arc::new(FixedLogSpec("info".into())), faults, shutdown.clone()).await?;
    registrar.join(genesis).await?;
    for channel in registrar.list() {
        assert!(registrar.info(&channel).is_some());
        registrar.remove(&channel).await?;
    }
    shutdown.cancel();
    Ok(())
}

async fn run_a_network(arguments: DevArgs) -> anyhow::Result<()> {
    dev::run(arguments).await
}

async fn call_a_network(folder: &Path) -> anyhow::Result<(Option<Block>, String)> {
    let network = NetworkFile::read(&folder.join("network.json"))?;
    let (node, client) = (&network.nodes[0], &network.client);
    let factory = EnvelopeFactory::load(ChannelId::new(&network.channel)?, &client.msp_dir, &client.msp_id)?;
    let connection = Endpoint::tls(&node.address, &node.tls_ca, None)?.connect().await?;
    let broadcast = BroadcastClient::open(&connection);
    let answer = broadcast.submit(factory.transaction(b"hello")).await?.answer().await?;
    assert_eq!(answer.status, Status::Success, "{}", answer.info);
    let mut blocks = DeliverClient::open(&connection, &factory, Seek::from(1).with_content(Content::Blocks)).await?;
    Ok((blocks.next().await?, status::text(&frontend_shim::status::fetch(&node.status_socket).await?)))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_network_of_embedded_nodes_orders_an_envelope_and_stops_when_asked() {
    #[derive(Parser)]
    enum Command {
        Dev(Box<DevArgs>),
        Node {
            #[arg(long)]
            config: PathBuf,
        },
    }
    match Embedder::enter().map(Command::parse_from) {
        Some(Command::Dev(arguments)) => return run_a_network(*arguments).await.unwrap(),
        Some(Command::Node { config }) => return run_a_node(&config).await.unwrap(),
        None => {}
    }
    let name = "an_embedded_network_of_embedded_nodes_orders_an_envelope_and_stops_when_asked";
    let (program, port) = (Embedder::of_test(module_path!(), name), free_ports(4).unwrap());
    let arguments = ["--base-port", &port.to_string(), "--channel", "embedded", "--max-message-count", "1"];
    let network = DevNetwork::start_by(program.command(), &arguments).await.unwrap();

    let (block, status) = call_a_network(&network.folder().join("data")).await.unwrap();
    let block = block.unwrap();
    assert_eq!(block.header.unwrap().number, 1);
    let data = |envelope| Envelope::decode(envelope).unwrap().data().to_vec();
    assert_eq!(block.data.unwrap().data.into_iter().map(data).collect::<Vec<_>>(), [b"hello"]);
    assert!(status.contains("embedded") && !status.contains("NOT HEALTHY"), "{status}");

    // Opened now, because they are removed with the network.
    let logs: Vec<_> = network.file().nodes.iter().map(|node| std::fs::File::open(&node.log).unwrap()).collect();
    let of_dev = network.stop().await.unwrap();
    assert!(of_dev.contains("SIGINT: stopping") && of_dev.contains("1 passed"), "{of_dev}");
    assert_eq!(logs.len(), 4);
    for log in logs.into_iter().map(|log| std::io::read_to_string(log).unwrap()) {
        assert!(log.contains("1 passed"), "`run_a_node` returns `Ok` after the signal:\n{log}");
    }
}

#[tokio::test]
async fn an_embedded_node_names_the_configuration_that_it_cannot_read() {
    let folder = tempfile::tempdir().unwrap();
    let error = run_a_node(&folder.path().join("absent.toml")).await.unwrap_err();
    assert!(error.contains("absent.toml"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_joins_a_channel_leaves_it_and_frees_its_port() {
    let (folder, keys, port) = (tempfile::tempdir().unwrap(), fixture(ORDERER), free_ports(4).unwrap());
    let text = format!(
        "listen_address = '127.0.0.1:{port}'\ndata_dir = 'data'\nchannels = []\n\
         [msp]\ndir = '{keys}/msp'\nid = 'OrdererMSP'\n\
         [tls]\ncertificate = '{keys}/tls/server.crt'\nkey = '{keys}/tls/server.key'\n",
        keys = keys.display()
    );
    let config = Config::parse(&text, &folder.path().join("node.toml")).unwrap();
    join_and_leave(&config, material::genesis("embedded", port, &Cutting::default()).unwrap()).await.unwrap();
    for gone in ["joined/embedded.block", "ledger/embedded"].map(|name| config.data_dir.join(name)) {
        assert!(gone.parent().unwrap().is_dir() && !gone.exists(), "{}", gone.display());
    }
    wait_until("the node has freed its port", async || Ok(is_free(port))).await.unwrap();
}

#[test]
fn the_configuration_of_a_node_is_read() {
    let text = "listen_address = '127.0.0.1:7050'\ndata_dir = 'data'\nchannels = ['genesis.block']\n\
                [msp]\ndir = 'msp'\nid = 'OrdererMSP'\n\
                [tls]\ncertificate = 'server.crt'\nkey = 'server.key'\n";
    let config = Config::parse(text, Path::new("/etc/orderer/node.toml")).unwrap();
    assert_eq!((config.msp.id.as_str(), config.channels.len()), ("OrdererMSP", 1));
    assert!(config.data_dir.ends_with("data") && config.tls.is_some() && config.embedded_frontend);
    assert!(Config::parse("no_such_key = 1", Path::new("node.toml")).is_err());
}

#[test]
fn the_options_of_a_development_network_fit_into_another_command_line() {
    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        network: DevArgs,
    }
    let network = Arguments::try_parse_from(["mine", "--nodes", "7", "--load", "100", "--for", "5"]).unwrap().network;
    assert_eq!((network.channel.nodes, network.load, network.seconds), (Some(7), Some(100), Some(5)));
}

#[test]
fn a_client_makes_envelopes() {
    let (channel, msp) = (ChannelId::new("bftch").unwrap(), fixture(ORDERER).join("msp"));
    let factory = EnvelopeFactory::load(channel, &msp, "OrdererMSP").unwrap();
    let envelope = Envelope::decode(factory.transaction(b"hello")).unwrap();
    assert_eq!((envelope.channel_id(), &envelope.data()[..]), ("bftch", &b"hello"[..]));
}

#[test]
fn the_ledger_of_a_fabric_orderer_is_read() {
    let location = tempfile::tempdir().unwrap();
    let folder = location.path().join("chains/testchannel");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::copy(fixture("takeover/blockfile_000000"), folder.join("blockfile_000000")).unwrap();
    assert_eq!(chains(location.path()).unwrap(), [(ChannelId::new("testchannel").unwrap(), folder.clone())]);
    let headers: Vec<_> = FabricBlocks::open(&folder).map(|block| block.unwrap().header.unwrap()).collect();
    assert!(headers.len() > 2);
    assert!(headers.windows(2).all(|pair| pair[1].previous_hash[..] == pair[0].hash()[..]));
}
