//! Session numbers from the future, under more names than nodes remember, must not lock out any frontend.

use std::sync::Arc;

use block_store::group::{OrderingGroup, ordering_group};
use blockcutter::command;
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use frontend_client::message::Bodies;
use frontend_shim::links::frame::{Hello, ToFrontend, ToNode, VERSION};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use integration::client::{broadcast, one_chain};
use integration::material::{self, Cutting};
use integration::network::Network;
use integration::site::{in_time, wait_until};
use integration::standalone::StandaloneFrontend;
use mod_smart::limits::{CLIENTS_MAX, SESSION_LEAP_MAX, SESSION_STEP_MAX};
use mod_smart::{Answer, Client, Request, RequestId, Sequence, SessionId};
use prost::Message as _;
use replica_host::keys::frontend::{Credential, FrontendKey};
use replica_host::net::framing::{FRAME_BYTES_MAX, FrameReader, FrameWriter};
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use replica_host::tls::{self, ALPN_FRONTEND, ServerTrust};
use rustls::ClientConfig;

/// The four nodes and the frontends inside them are idle meanwhile, and so forgotten.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn numbers_from_the_future_under_many_names_shut_out_neither_newcomers_nor_who_was_idle() {
    let network = Network::start(&Cutting::default()).await.unwrap();
    let envelope = || [network.user().transaction_of_size(200)];
    broadcast(&network.endpoint(2).unwrap(), envelope()).await.unwrap();
    network.wait_for_height(2, 2).await.unwrap();

    let has_risen = async || Ok(network.log(2).matches("has raised its level").count() == 4);
    wait_until("the nodes have nothing more to ask for", has_risen).await.unwrap();

    let leader = LeaderAccess::of(&network);
    assert_eq!(leader.ask_as_newcomer(SessionId(u64::MAX)).await.unwrap(), Answer::Stale);
    let names = stream::iter(0..=CLIENTS_MAX).map(|_| leader.ask_as_newcomer(HIGHEST_ADMITTED));
    // A node welcomes new names about once a second, all that have come together.
    let answers: Vec<Answer> = names.buffer_unordered(24).try_collect().await.unwrap();
    assert!(answers.iter().all(|answer| *answer == Answer::Held), "{answers:?}");
    wait_until("all of that is ordered", async || Ok(network.pending(&network.ids()).await == 0)).await.unwrap();

    let newcomer = StandaloneFrontend::start(&network).unwrap();
    wait_until("the new frontend is there", async || Ok(newcomer.is_open(0).await)).await.unwrap();
    let [newcomer, ..] = newcomer.endpoints().unwrap();
    // One envelope fills no block: its members have to ask for the cut.
    for (height, endpoint) in [(3, newcomer), (4, network.endpoint(2).unwrap())] {
        broadcast(&endpoint, envelope()).await.unwrap();
        network.wait_for_height(1, height).await.unwrap();
    }
    assert_eq!(one_chain(&network, &network.ids()).await.unwrap().len(), 3);
    assert!(network.log(2).contains("the nodes have ended our session"), "it had been forgotten");
    // A node learns of it when it asks for a cut, and the others may have been quicker so far.
    let has_learnt = async || {
        if network.log(2).contains("ended this node's own session") {
            return Ok(true);
        }
        let height = network.height(2).await?;
        broadcast(&network.endpoint(2)?, envelope()).await?;
        network.wait_for_height(2, height + 1).await?;
        Ok(false)
    };
    wait_until("the node finds that it had been forgotten too", has_learnt).await.unwrap();
}

/// How a client that has an orderer's certificate comes to node 1, which leads.
struct LeaderAccess {
    address: String,
    group: OrderingGroup,
    identity: TlsIdentity,
    tls: Arc<ClientConfig>,
}

impl LeaderAccess {
    fn of(network: &Network) -> Self {
        let genesis = Block::decode(network.genesis().clone()).unwrap();
        let group = ordering_group(&ChannelConfig::from_block(&genesis).unwrap()).unwrap();
        let folder = material::orderer(3).join("tls");
        let identity = TlsIdentity::load(&folder.join("server.crt"), &folder.join("server.key")).unwrap();
        let trust = ServerTrust::Authorities(load_certificates(&material::tls_authority()).unwrap());
        let tls = tls::client_config(Some(&identity), ALPN_FRONTEND, trust).unwrap();
        Self { address: network.address(1), group, identity, tls }
    }

    /// Comes as a frontend that nobody has seen, asks for nothing in a session of this number, and gives back the
    /// answer.
    async fn ask_as_newcomer(&self, session: SessionId) -> anyhow::Result<Answer> {
        let key = FrontendKey::generate()?;
        let (reader, writer) = tokio::io::split(tls::dial(&self.address, Arc::clone(&self.tls)).await?);
        let (mut reader, mut writer) = (FrameReader::new(reader, FRAME_BYTES_MAX), FrameWriter::new(writer));
        let credential = Credential::issue(self.group.id(), key.id(), &self.identity)?;
        let terms = Box::new(self.group.handshake_parameters());
        let hello = Hello {
            version: VERSION,
            group: self.group.id(),
            credential,
            bodies: Bodies::SharedLedger,
            terms,
            proof: None,
        };
        let id = RequestId { client: Client::Frontend(key.id()), session, sequence: Sequence(1) };
        let request = Request { id, body: command::encode(&[]) }.seal(self.group.id(), &key);
        writer.write_frame(ToNode::Hello(hello).encode()).await?;
        writer.write_frame(ToNode::Submit(request.bytes().clone()).encode()).await?;
        writer.flush().await?;
        in_time("the node answers", async {
            loop {
                let frame =
                    reader.read_frame().await?.ok_or_else(|| anyhow::anyhow!("the node has closed the session"))?;
                match ToFrontend::decode(frame)? {
                    ToFrontend::Answer(answer) if answer.sequence == id.sequence => return Ok(answer.answer),
                    ToFrontend::Refused(reason) => anyhow::bail!("refused: {reason}"),
                    _ => {}
                }
            }
        })
        .await
    }
}

const HIGHEST_ADMITTED: SessionId = SessionId(SESSION_LEAP_MAX + SESSION_STEP_MAX);
