//! The audit logs of nodes and of a standalone frontend, while clients send.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use bytes::Bytes;
use fabric_proto::common::{ConfigUpdateEnvelope, HeaderType, Status};
use fabric_proto::{ChannelId, Envelope};
use frontend_shim::status::order;
use integration::administration::ready;
use integration::client::{Load, LoadPlan, answer};
use integration::crypto_folder::Person;
use integration::machine::ports::free_ports;
use integration::material::{self, Cutting, ORDERER_MSP_ID, PEER_MSP_ID};
use integration::network::{CHANNEL, Network};
use integration::site::{STEP_TIMEOUT, wait_until};
use integration::standalone::StandaloneFrontend;
use nix::sys::signal::Signal;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use orderer_node::commands::prune;
use orderer_node::ledgers::pruning::Disposal;
use orderer_node::status::text;
use prost::Message as _;
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use replica_host::tls::{self, ServerTrust};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::chains::chain_after;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn every_way_of_administration_leaves_its_entry_while_clients_send() {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    let admin = format!("127.0.0.1:{}", free_ports(1).unwrap());
    let (keys, authority) = (material::orderer(1).join("tls"), material::tls_authority());
    let (certificate, key) = (keys.join("server.crt"), keys.join("server.key"));
    let tls = json!({
        "Enabled": true, "Certificate": certificate, "PrivateKey": key, "ClientAuthRequired": true, "ClientRootCAs": [authority],
    });
    network.set_at(1, "Admin", json!({"ListenAddress": admin, "TLS": tls})).unwrap();
    network.set("BFT.Audit.Dir", "audit").unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    let mut frontend = StandaloneFrontend::start(&network).unwrap();
    frontend.set("BFT.Audit.Dir", "audit").unwrap();
    frontend.restart().unwrap();
    let load = Load::start(&network, &network.ids(), LoadPlan { rate_per_s: 40, data_bytes: 200 }).unwrap();
    load.wait_for_more(10).await.unwrap();
    // The log of node 4 cannot be written for most of the test.
    let blocked = network.file(4, ADMINISTRATORS);
    find(&blocked, json!({"action": "start"})).await;
    fs::remove_file(&blocked).unwrap();
    fs::create_dir(&blocked).unwrap();

    osnadmin_is_recorded(&network, &admin).await;
    refused_updates_are_recorded_apart(&network).await;
    wait_until("the frontend is there", async || Ok(frontend.is_open(0).await)).await.unwrap();
    let [.., socket] = frontend.endpoints().unwrap();
    let signers = [orderer_administrator()];
    let by_frontend = update(&network, "--timeout", "300ms", &signers);
    assert_eq!(answer(&socket, by_frontend.clone()).await.unwrap().0, Status::Success);
    // Anybody can send a copy, so its entry is not among the administrators'.
    assert_eq!(answer(&socket, by_frontend).await.unwrap().0, Status::Success);
    find(
        &frontend.file(OTHERS),
        json!({"answer": {"status": "SUCCESS"}, "changes": "nothing: it is in force already"}),
    )
    .await;
    let sent = find(&frontend.file(ADMINISTRATORS), json!({"way": "broadcast", "answer": {"status": "SUCCESS"}})).await;
    assert_eq!((&sent["caller"], &sent["channel"]), (&this_process(&network), &json!(CHANNEL)));
    assert_eq!(sent["update"]["submitter"]["msp_id"], PEER_MSP_ID);
    assert!(is_like(&sent["update"]["signers"][0], &json!({"msp_id": ORDERER_MSP_ID, "counted": true})), "{sent}");

    let refusal = order(network.status_socket(2).unwrap(), "/hand-over/9").await.unwrap().unwrap_err();
    let asked = find(&network.file(2, ADMINISTRATORS), json!({"way": "status-socket", "action": "hand-over"})).await;
    assert_eq!((&asked["caller"], &asked["request"]), (&this_process(&network), &json!("POST /hand-over/9")));
    assert_eq!(asked["answer"], json!({"status": "409", "text": refusal}));
    let route = prune::route(&ChannelId::new(CHANNEL).unwrap(), 1 << 40, &Disposal::Archive(None)).unwrap();
    let refusal = order(network.status_socket(2).unwrap(), &route).await.unwrap().unwrap_err();
    let asked = find(&network.file(2, ADMINISTRATORS), json!({"action": "prune", "channel": CHANNEL})).await;
    assert_eq!((&asked["request"], &asked["answer"]["text"]), (&json!(format!("POST {route}")), &json!(refusal)));

    let is_shown =
        async || Ok(text(&network.status(4).await?).contains("AUDIT LOG of administrators cannot be written"));
    wait_until("node 4 shows the failure", is_shown).await.unwrap();
    load.wait_for_more(20).await.unwrap();
    let outcome = load.stop().await.unwrap();
    let mut chain = chain_after(&network, &network.ids(), &outcome).await;
    chain.retain(|block| !Envelope::decode(block.envelopes[0].clone().into()).unwrap().is_config());
    outcome.check(&chain).unwrap();
    fs::remove_dir(&blocked).unwrap();

    // Each process names the parties to both updates, whichever took them.
    let by_osnadmin = find(&network.file(1, ADMINISTRATORS), json!({"way": "osnadmin", "action": "update"})).await;
    let logs = network.ids().into_iter().map(|id| network.file(id, ADMINISTRATORS));
    for log in logs.chain([frontend.file(ADMINISTRATORS)]) {
        for (sequence, submitted, changed) in [(1, &by_osnadmin, "BatchSize"), (2, &sent, "BatchTimeout")] {
            let in_force = find(&log, json!({"action": "in-force", "channel": CHANNEL, "sequence": sequence})).await;
            assert_eq!(in_force["update"], submitted["update"]);
            assert_eq!(in_force["changes"], format!("changed are /Channel/Orderer/{changed}"));
        }
    }

    // A restart repeats none of them.
    assert!(network.take(3).unwrap().stop(Signal::SIGTERM, STEP_TIMEOUT).unwrap().success());
    network.start_node(3).unwrap();
    frontend.restart().unwrap();
    network.wait_until_open().await.unwrap();
    wait_until("the frontend is back", async || Ok(frontend.is_open(2).await)).await.unwrap();
    let actions =
        |log: &Path| entries(log).iter().map(|entry| entry["action"].to_string()).collect::<Vec<_>>().join(" ");
    let (of_node, of_frontend) = (network.file(3, ADMINISTRATORS), frontend.file(ADMINISTRATORS));
    let have_started = async || Ok([&of_node, &of_frontend].iter().all(|log| actions(log).ends_with("\"start\"")));
    wait_until("both have recorded their start", have_started).await.unwrap();
    assert_eq!(actions(&of_node), r#""start" "in-force" "in-force" "stop" "start""#);
    assert_eq!(actions(&of_frontend).matches("in-force").count(), 2);
}

async fn osnadmin_is_recorded(network: &Network, address: &str) {
    let (log, identity) = (network.file(1, ADMINISTRATORS), tls_identity());
    let ask = async |method, path, form| osnadmin(address, Some(&identity), method, path, form).await;
    assert!(ask("GET", "", None).await.starts_with("HTTP/1.1 200"));
    let listed = find(&log, json!({"way": "osnadmin", "action": "list", "answer": {"status": "200"}})).await;
    let (caller, shown) = (&listed["caller"], &listed["caller"]["certificate"]);
    assert!(caller["address"].as_str().unwrap().starts_with("127.0.0.1:") && caller["verified"] == true, "{caller}");
    let (_, parsed) = x509_parser::parse_x509_certificate(identity.certificate()).unwrap();
    assert_eq!(shown["sha256"], hex::encode(Sha256::digest(identity.certificate())));
    assert_eq!(shown["serial"].as_str().unwrap().trim_start_matches('0'), format!("{:x}", parsed.serial));
    assert_eq!(
        (&shown["subject"], &shown["issuer"]),
        (&json!(parsed.subject().to_string()), &json!(parsed.issuer().to_string()))
    );

    let refused = ask("POST", "", Some(("config-block", network.genesis().clone()))).await;
    let joined =
        find(&log, json!({"action": "join", "channel": CHANNEL, "block": 0, "answer": {"status": "405"}})).await;
    let reason = joined["answer"]["text"].as_str().unwrap();
    assert!(reason.starts_with("cannot join") && refused.contains(reason), "{refused}");
    ask("DELETE", "/nowhere", None).await;
    find(&log, json!({"action": "remove", "channel": "nowhere", "answer": {"status": "404"}})).await;

    let valid = update(network, "--max-messages", "7", &[orderer_administrator()]);
    let taken = ask("PUT", "", Some(("config-update-envelope", valid))).await;
    assert!(taken.starts_with("HTTP/1.1 201"), "{taken}");
    let entry = find(&log, json!({"action": "update", "channel": CHANNEL, "answer": {"status": "201"}})).await;
    assert!(is_like(&entry, &json!({"way": "osnadmin", "update": {"submitter": {"counted": true}}})), "{entry}");
    find(&log, json!({"action": "in-force", "sequence": 1})).await;

    assert_eq!(osnadmin(address, None, "DELETE", "/testchannel", None).await, "");
    find(&network.file(1, OTHERS), json!({"way": "osnadmin", "action": "connect", "answer": {"status": "TLS"}})).await;
}

/// Anybody can cause these entries, so none is among the administrators'.
async fn refused_updates_are_recorded_apart(network: &Network) {
    let (log, identity) = (network.file(2, OTHERS), tls_identity());
    let endpoint = Endpoint::tls(&network.address(2), &material::tls_authority(), Some(&identity)).unwrap();
    // The administrator's signature is spoilt. That of the user, which counts but does not suffice, stands twice.
    let signed = update(network, "--timeout", "9s", &[orderer_administrator(), (material::user_msp(), PEER_MSP_ID)]);
    let mut content = ConfigUpdateEnvelope::decode(Envelope::decode(signed).unwrap().data().clone()).unwrap();
    content.signatures[0].signature = content.signatures[1].signature.clone();
    content.signatures.push(content.signatures[1].clone());
    let by_writer = network.user().envelope(HeaderType::ConfigUpdate, &content.encode_to_vec());
    let (status, info) = answer(&endpoint, by_writer).await.unwrap();
    assert_eq!(status, Status::BadRequest, "{info}");
    let entry = find(&log, json!({"way": "broadcast", "answer": {"status": "BAD_REQUEST", "text": info}})).await;
    let shown =
        json!({"verified": false, "certificate": {"sha256": hex::encode(Sha256::digest(identity.certificate()))}});
    assert!(is_like(&entry["caller"], &shown), "{entry}");
    let signers = entry["update"]["signers"].as_array().unwrap();
    let verdicts: Vec<_> = signers.iter().map(|it| (it["msp_id"].as_str().unwrap(), it["counted"] == true)).collect();
    assert_eq!(verdicts, [(PEER_MSP_ID, true), (ORDERER_MSP_ID, false), (PEER_MSP_ID, false)]);

    let hostile = "Org9\"}\n{\"action\":\"forged\"}";
    let stranger = EnvelopeFactory::load(ChannelId::new(CHANNEL).unwrap(), &material::user_msp(), hostile).unwrap();
    content.signatures = vec![content.signatures[1].clone(); 100];
    let by_stranger = stranger.envelope(HeaderType::ConfigUpdate, &content.encode_to_vec());
    assert_eq!(answer(&endpoint, by_stranger).await.unwrap().0, Status::Forbidden);
    let entry = find(&log, json!({"answer": {"status": "FORBIDDEN"}})).await;
    let expected = json!({"submitter": {"msp_id": hostile, "counted": false}, "signers_omitted": 84});
    assert!(is_like(&entry["update"], &expected), "{entry}");
    assert_eq!(entries(&log).len(), 2, "ordinary envelopes have no entry");
    assert!(entries(&network.file(2, ADMINISTRATORS)).iter().all(|entry| entry["way"] != "broadcast"));
}

/// The answer of the participation API, with its head; empty if the connection is refused.
async fn osnadmin(
    address: &str,
    identity: Option<&TlsIdentity>,
    method: &str,
    path: &str,
    form: Option<(&str, Bytes)>,
) -> String {
    let body = form.map_or_else(Vec::new, |(name, content)| {
        let part = format!("--here\r\nContent-Disposition: form-data; name=\"{name}\"; filename=\"file\"\r\n\r\n");
        [part.as_bytes(), &content[..], b"\r\n--here--\r\n"].concat()
    });
    let head = format!(
        "{method} /participation/v1/channels{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: multipart/form-data; boundary=here\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let trust = ServerTrust::Authorities(load_certificates(&material::tls_authority()).unwrap());
    let mut received = Vec::new();
    // A refusal may come at any of these steps.
    if let Ok(mut stream) = tls::dial(address, tls::client_config(identity, b"http/1.1", trust).unwrap()).await {
        drop(stream.write_all(&[head.as_bytes(), &body[..]].concat()).await);
        drop(stream.flush().await);
        drop(timeout(STEP_TIMEOUT, stream.read_to_end(&mut received)).await.unwrap());
    }
    String::from_utf8_lossy(&received).into_owned()
}

fn update(network: &Network, flag: &str, value: &str, signers: &[Person]) -> Bytes {
    ready(network.genesis(), &["batch-size", flag, value], signers, &material::user_msp(), PEER_MSP_ID).unwrap()
}

fn orderer_administrator() -> Person {
    (material::orderer_administrator_msp(), ORDERER_MSP_ID)
}

fn tls_identity() -> TlsIdentity {
    let keys = material::orderer(3).join("tls");
    TlsIdentity::load(&keys.join("server.crt"), &keys.join("server.key")).unwrap()
}

/// This process has made the node's configuration, so that file has its user.
fn this_process(network: &Network) -> Value {
    json!({"uid": fs::metadata(network.file(1, "orderer.yaml")).unwrap().uid(), "pid": std::process::id()})
}

/// The whole lines of a log. Each must be JSON.
fn entries(log: &Path) -> Vec<Value> {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Waits for the first entry that has these fields.
async fn find(log: &Path, fields: Value) -> Value {
    let found = || entries(log).into_iter().find(|entry| is_like(entry, &fields));
    let waited = wait_until("an entry", async || Ok(found().is_some())).await;
    assert!(waited.is_ok(), "{} lacks {fields}:\n{}", log.display(), fs::read_to_string(log).unwrap_or_default());
    found().unwrap()
}

fn is_like(value: &Value, fields: &Value) -> bool {
    match fields.as_object() {
        Some(fields) => fields.iter().all(|(name, field)| is_like(&value[name], field)),
        None => value == fields,
    }
}

const ADMINISTRATORS: &str = "audit/administrators.log";
const OTHERS: &str = "audit/others.log";
