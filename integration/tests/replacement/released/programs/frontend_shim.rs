//! A user of `frontend-shim`: a program that embeds a frontend.

use bytes::Bytes;
use fabric_proto::common::{Block, Status};
use fabric_proto::orderer::deliver_response::Type;
use fabric_proto::orderer::{BroadcastResponse, DeliverResponse};
use frontend_shim::client::{AtomicBroadcastClient, broadcast_response, deliver_response};
use frontend_shim::config::{ListenerSettings, Settings, SettingsError};
use frontend_shim::ledger::{Ledger, LedgerError};
use frontend_shim::local_msp::LocalMsp;
use frontend_shim::standalone::Standalone;
use frontend_shim::status;
use integration::material::Cutting;
use integration::network::{Network, temporary_folder};
use integration::site::wait_until;
use orderer_node::client::Seek;
use prost::Message as _;

use super::{ORDERER, encoded_block, fixture};

async fn serve_and_call(settings: Settings, envelope: Bytes, seek: Bytes) -> anyhow::Result<DeliverResponse> {
    let status_socket = settings.status_socket.clone().unwrap();
    let running = Standalone::start(settings).await?;
    // In every release, a frontend answers 503 until enough nodes have told it that the channel is open.
    let is_open = async || Ok(status::fetch(&status_socket).await?.channels[0].state == "open");
    wait_until("the channel is open at the frontend", is_open).await?;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", running.addresses()[0]))?;
    let mut client = AtomicBroadcastClient::new(endpoint.connect().await?);
    let mut answers = client.broadcast(futures::stream::iter([envelope])).await?;
    assert_eq!(broadcast_response(answers.message().await?.unwrap())?.status(), Status::Success);
    let mut blocks = client.deliver(futures::stream::iter([seek])).await?;
    let block = deliver_response(blocks.message().await?.unwrap())?;
    assert_eq!(running.frontends()[0].counters().envelopes_held, 1);
    assert!(status::fetch(&status_socket).await?.complaints.is_empty());
    running.stop().await;
    Ok(block)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_frontend_has_an_envelope_ordered_and_delivers_its_block() {
    let network = Network::start(&Cutting { message_count_max: 1, ..Cutting::default() }).await.unwrap();
    let (folder, keys) = (temporary_folder().unwrap(), fixture(ORDERER));
    let text = format!(
        "data_dir = 'data'\nstatus_socket = 'status.sock'\n\
         [identity]\ncertificate = '{keys}/tls/server.crt'\nprivate_key = '{keys}/tls/server.key'\n\
         [msp]\ndir = '{keys}/msp'\nid = 'OrdererMSP'\n\
         [[listen]]\ntcp = '127.0.0.1:0'\n\
         [[channel]]\ngenesis = 'genesis.block'\n",
        keys = keys.display()
    );
    std::fs::write(folder.path().join("genesis.block"), network.genesis()).unwrap();
    std::fs::write(folder.path().join("frontend.toml"), text).unwrap();
    let settings = Settings::load(&folder.path().join("frontend.toml")).unwrap();

    let (envelope, seek) = (network.user().transaction(b"hello"), network.user().seek(&Seek::range(1, 1)));
    let answer = serve_and_call(settings, envelope.clone(), seek).await.unwrap();
    let Some(Type::Block(block)) = answer.r#type else { panic!("no block: {answer:?}") };
    assert_eq!(network.verifier().unwrap().verify_next(&block.encode_to_vec()).unwrap().envelopes, [envelope]);
    assert!(!folder.path().join("status.sock").exists(), "a frontend that has stopped leaves no socket");
}

#[test]
fn the_settings_of_a_frontend_are_loaded() {
    let (folder, orderer) = (tempfile::tempdir().unwrap(), fixture(ORDERER));
    let (file, keys) = (folder.path().join("frontend.toml"), orderer.display());
    let text = format!(
        "data_dir = 'data'\n\
         [identity]\ncertificate = '{keys}/tls/server.crt'\nprivate_key = '{keys}/tls/server.key'\n\
         [msp]\ndir = '{keys}/msp'\nid = 'OrdererMSP'\n\
         [[listen]]\ntcp = '127.0.0.1:0'\n\
         [[channel]]\ngenesis = '{}'\n",
        fixture("bft-chain/0.block").display()
    );
    assert!(matches!(Settings::load(&file), Err(SettingsError::Unreadable { .. })));
    std::fs::write(&file, text).unwrap();
    let settings = Settings::load(&file).unwrap();
    assert!(matches!(settings.listeners[..], [ListenerSettings::Plain(_)]));
    assert_eq!(settings.channels["bftch"].config.consenters().len(), 4);
    assert_eq!(LocalMsp::load(&orderer.join("msp"), "OrdererMSP").unwrap().identity().msp_id(), "OrdererMSP");
}

#[test]
fn a_ledger_is_written_and_read_again() {
    let folder = tempfile::tempdir().unwrap();
    let ledger = Ledger::open(folder.path()).unwrap();
    for number in 0..=2 {
        ledger.append(number, encoded_block(number)).unwrap();
    }
    assert!(matches!(ledger.append(4, encoded_block(4)), Err(LedgerError::WrongNumber { .. })));
    ledger.sync().unwrap();
    drop(ledger);

    // A copy: a process that another test starts at this moment may briefly inherit the lock of the first folder.
    let copy = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir(folder.path()).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    let ledger = Ledger::open(copy.path()).unwrap();
    let expected = Block::decode(encoded_block(2)).unwrap();
    assert_eq!((ledger.height(), ledger.tip().unwrap().header_hash), (3, expected.header.as_ref().unwrap().hash()));
    assert_eq!(Block::decode(ledger.read(2).unwrap().unwrap().encoded()).unwrap().data, expected.data);
    assert!(ledger.read(0).unwrap().unwrap().config);
}

#[test]
fn a_client_decodes_answers() {
    let answer = BroadcastResponse { status: Status::Forbidden.into(), info: "no".into() };
    assert_eq!(broadcast_response(answer.encode_to_vec().into()), Ok(answer));
}
