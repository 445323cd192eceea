//! Our orderers take over from stopped Fabric orderers, on the files that those left.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use block_store::fabric_ledger::FabricBlocks;
use bytes::Bytes;
use fabric_channel::{BlockVerifier, ChannelConfig};
use fabric_proto::common::{Block, BlockHeader};
use integration::binary;
use integration::fabric::Peer;
use integration::machine::ports::free_ports;
use integration::material::{ORDERERS, data};
use integration::site::wait_until;
use integration::skip::say_skipped;
use nix::sys::signal::Signal;
use prost::Message as _;
use skips::deadline::InTime as _;

use crate::admin::{delete, get, join};
use crate::fabric::osnadmin::Osnadmin;
use crate::fabric::release::Fabric;
use crate::keys::reissue::{Kind, Maker};
use crate::keys::softhsm::{SoftHsm, Token, Usage};
use crate::orderers::{CHANNEL, FIXTURE_PORT, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn chains_of_unequal_height_go_on_after_the_highest_block_that_any_node_has() {
    // Node 2 was stopped some blocks earlier, and node 4 lost power while it wrote its last one.
    let length_of = |id, length| match id {
        2 => length * 3 / 4,
        4 => length - 100,
        _ => length,
    };
    let mut orderers = prepare(|id, length| if id == 2 { length / 2 } else { length_of(id, length) }).await;
    let file = fs::read(fixture().join("blockfile_000000")).unwrap();
    let chain: Vec<Block> = FabricBlocks::open(&fixture()).collect::<Result<_, _>>().unwrap();
    // It had been replaced before, and had gone back to the old program for some more blocks.
    orderers.start_again(2).await;
    orderers.kill(2);
    fs::write(stock_chain(&orderers, 2).join("blockfile_000000"), &file[..length_of(2, file.len())]).unwrap();
    // Another chain of node 1 is damaged, which is that channel's affair.
    let broken = orderers.data(1).join("chains/broken");
    fs::create_dir_all(&broken).unwrap();
    fs::write(broken.join("blockfile_000000"), [3, 0, 0, 9]).unwrap();
    for id in [2, 4, 1, 3] {
        orderers.start_again(id).await;
    }
    let mut sent = orderers.order(2, 20).await;
    let said = orderers.said(1);
    let line = said.lines().find(|line| line.contains("cannot be taken over")).unwrap();
    assert!(line.contains("blockfile_000000, block at offset 0: "), "{line}");
    orderers.check_chain(&sent).await;
    for id in 1..=ORDERERS {
        assert_begins_with(&orderers, id, &chain).await;
        assert_eq!(
            fs::read(stock_chain(&orderers, id).join("blockfile_000000")).unwrap(),
            file[..length_of(id, file.len())]
        );
        let mark = orderers.data(id).join(format!("joined/{CHANNEL}.taken-over"));
        assert!(fs::read_to_string(mark).unwrap().starts_with("open "));
    }

    // All power is lost; nobody takes anything over again.
    for id in 1..=ORDERERS {
        orderers.kill(id);
    }
    // Unless it had not noted yet that it was done: then it goes on with what it has.
    for name in ["block", "taken-over"] {
        fs::remove_file(orderers.data(3).join(format!("joined/{CHANNEL}.{name}"))).unwrap();
    }
    for id in 1..=ORDERERS {
        orderers.start_again(id).await;
    }
    sent.extend(orderers.order(3, 10).await);
    orderers.check_chain(&sent).await;
    for id in 1..=ORDERERS {
        let times = if id == 2 || id == 3 { 2 } else { 1 };
        assert_eq!(orderers.said(id).matches("took over the chain").count(), times);
    }

    // What was removed stays removed, and comes back by joining.
    assert_eq!(delete(orderers.admin(4), CHANNEL).await.status, 204);
    orderers.crash(4).await;
    assert_eq!(get(orderers.admin(4), &format!("/participation/v1/channels/{CHANNEL}")).await.status, 404);
    let genesis = orderers.genesis.clone();
    assert_eq!(join(orderers.admin(4), &genesis).await.status, 201);
    sent.extend(orderers.order(4, 10).await);
    orderers.check_chain(&sent).await;
    assert_begins_with(&orderers, 4, &chain).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_waits_for_a_node_that_may_have_the_newest_block_and_names_it_with_the_remedy() {
    let mut orderers = prepare(|id, length| if id == 4 { length } else { length / 2 }).await;
    // It names no consenter.
    orderers.set(1..=3, TAKE_OVER_WITHOUT, "[127.0.0.1:1]");
    for id in 1..=3 {
        orderers.start_again(id).await;
    }
    let cause = format!("its takeover waits for consenters that may have later blocks ({})", orderers.address(4));
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", &cause).await, 503);
    orderers.wait_for_log(1, &cause).await;
    for said in [orderers.command(1, &["status"]).unwrap(), orderers.said(1)] {
        assert!(said.contains(&cause) && said.contains(TAKE_OVER_WITHOUT), "{said}");
    }
    orderers.start_again(4).await;
    orderers.check_chain(&orderers.order(2, 1).await).await;
    let chain: Vec<Block> = FabricBlocks::open(&fixture()).collect::<Result<_, _>>().unwrap();
    assert_begins_with(&orderers, 1, &chain).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_comes_late_with_a_block_that_nobody_else_had_says_so_and_can_join_again() {
    let mut orderers = prepare(|id, length| if id == 4 { length } else { length / 2 }).await;
    go_on_without(&mut orderers, 4);
    for id in 1..=3 {
        orderers.start_again(id).await;
    }
    let mut sent = orderers.order(2, 20).await;
    orderers.start_again(4).await;
    let is_said = async || Ok(orderers.said(4).contains(IS_OTHERWISE));
    wait_until("node 4 says that it is of another opinion", is_said).await.unwrap();

    assert_eq!(delete(orderers.admin(4), CHANNEL).await.status, 204);
    let newest_config = orderers.config_block(1).await.unwrap();
    assert_eq!(join(orderers.admin(4), &newest_config).await.status, 201);
    sent.extend(orderers.order(4, 10).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn our_orderers_go_on_where_stock_orderers_of_v3_stopped() {
    let Some(fabric) = Fabric::v3(TAKEOVER) else { return };
    replace_stock(&fabric, Keys::Cryptogen).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn our_orderers_go_on_where_stock_orderers_of_v2_5_stopped() {
    let Some(fabric) = Fabric::v2_5(TAKEOVER) else { return };
    replace_stock(&fabric, Keys::Cryptogen).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stock_orderers_of_v3_with_keys_from_openssl_and_tokens_are_replaced() {
    let Some(fabric) = Fabric::v3(OTHER_KEYS) else { return };
    replace_stock(&fabric, Keys::OpenSslAndTokens).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stock_orderers_of_v2_5_with_keys_from_openssl_and_tokens_are_replaced() {
    let Some(fabric) = Fabric::v2_5(OTHER_KEYS) else { return };
    replace_stock(&fabric, Keys::OpenSslAndTokens).await;
}

enum Keys {
    Cryptogen,
    OpenSslAndTokens,
}

/// Starts Fabric's orderers, of which the first two have their signing keys in tokens. Returns the tokens that only our
/// orderers can use.
async fn start_with_other_keys(fabric: &Fabric) -> Option<(Orderers, Vec<Token>)> {
    if !Maker::OpenSsl.is_there() {
        say_skipped(&format!("{OTHER_KEYS}: there is no program openssl"));
        return None;
    }
    let softhsm = SoftHsm::find(OTHER_KEYS)?;
    let kinds = [(Kind::P256, Kind::Rsa), (Kind::P384, Kind::P384), (Kind::P384, Kind::Rsa), (Kind::P256, Kind::P256)];
    let mut orderers = Orderers::prepare_stock(fabric, |keys| Maker::OpenSsl.reissue(keys, &kinds)).await;
    orderers.set(3..=3, "ORDERER_GENERAL_BCCSP_SW_SECURITY", "384");
    let mut tokens = Vec::from([1, 2].map(|id| softhsm.import(&orderers, id, Usage::Sign)));
    // The Go module that calls the library is in the program only with the build tag.
    let program = fs::read(fabric.programs.join("orderer")).unwrap();
    if String::from_utf8_lossy(&program).contains("github.com/miekg/pkcs11") {
        tokens.drain(..).for_each(|token| move_into(&token, &mut orderers));
    } else {
        // Fabric publishes no other build.
        skips::excused("Fabric's orderer with a token: it is built without PKCS#11, and gets the same keys as files");
    }
    Some((orderers.started().await, tokens))
}

fn move_into(token: &Token, orderers: &mut Orderers) {
    token.configure(orderers);
    token.delete_keystore();
}

async fn replace_stock(fabric: &Fabric, keys: Keys) {
    if !fabric.programs.join("orderer").exists() || fabric.sample_file().is_none() {
        return say_skipped(&format!(
            "{TAKEOVER}: no program orderer, or FABRIC_CFG_PATH does not name its sample file"
        ));
    }
    let started = match keys {
        Keys::Cryptogen => Some((Orderers::start_stock(fabric).await, Vec::new())),
        Keys::OpenSslAndTokens => start_with_other_keys(fabric).await,
    };
    let Some((mut orderers, tokens)) = started else { return };
    let osnadmin = Osnadmin::new(&fabric.programs, &orderers);
    for id in 1..=ORDERERS {
        let genesis = orderers.file("genesis.block");
        let said = osnadmin.run(id, &["join", "--channelID", CHANNEL, "--config-block", &genesis]);
        assert!(said.starts_with("Status: 201"), "{said}");
    }
    let mut sent = orderers.order(1, 23).await;
    let peer = Peer::start(&fabric.programs, orderers.for_fabric(), free_ports(3).unwrap()).unwrap();
    peer.join(CHANNEL).await.unwrap();
    orderers.change(1, &["batch-size", "--max-messages", "3"]).await;
    // One is stopped earlier than the others, which leaves a quorum.
    orderers.stop(4, Signal::SIGTERM).await;
    sent.extend(orderers.order(1, 10).await);
    let height = one_chain(&orderers, &[1, 2, 3], &sent).await;
    peer.commits(0..=height - 1).await.unwrap();
    tokens.iter().for_each(|token| move_into(token, &mut orderers));
    follow_the_manual(MIGRATION, fabric, &mut orderers).await;
    let chain: Vec<Block> = FabricBlocks::open(&stock_chain(&orderers, 1)).collect::<Result<_, _>>().unwrap();
    assert_eq!(chain.len() as u64, height);
    sent.extend(orderers.order(4, 20).await);
    let height = one_chain(&orderers, &[1, 2, 3, 4], &sent).await;
    for id in 1..=ORDERERS {
        assert_begins_with(&orderers, id, &chain).await;
    }
    peer.commits(0..=height - 1).await.unwrap();
    assert!(!peer.log().contains("panic"), "{}", peer.log());
}

/// Nodes that have not been started, with so many bytes of the chain in the test data.
pub async fn prepare(length_of: impl Fn(u16, usize) -> usize) -> Orderers {
    let genesis = FabricBlocks::open(&fixture()).next().unwrap().unwrap();
    let orderers = Orderers::prepare(FIXTURE_PORT, genesis.encode_to_vec().into()).await;
    let file = fs::read(fixture().join("blockfile_000000")).unwrap();
    for id in 1..=ORDERERS {
        let dir = stock_chain(&orderers, id);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("blockfile_000000"), &file[..length_of(id, file.len())]).unwrap();
    }
    orderers
}

/// From their next start on, the nodes do not wait for this one in a takeover.
pub fn go_on_without(orderers: &mut Orderers, absent: u16) {
    let address = orderers.address(absent);
    orderers.set(1..=ORDERERS, TAKE_OVER_WITHOUT, &address);
}

fn fixture() -> PathBuf {
    data().join("takeover")
}

/// Every command of the manual on every node, before the next one.
pub async fn follow_the_manual(page: &str, fabric: &Fabric, orderers: &mut Orderers) {
    let manual = fs::read_to_string(binary::workspace().join(page)).unwrap();
    let (_, block) = manual.split_once("<!-- the commands below are executed by a test -->\n```sh\n").unwrap();
    let lines = block.split_once("```").unwrap().0.lines();
    let commands: Vec<&str> = lines.map(|line| line.split(" # ").next().unwrap_or_default().trim()).collect();
    let ids = 1..=ORDERERS;
    let new: Vec<_> =
        ids.clone().map(|id| orderers.environment(id)["ORDERER_FILELEDGER_LOCATION"].clone() + "-next").collect();
    let at = |id: u16, word: &str| word.replace('"', "").replace("$new", &new[usize::from(id - 1)]);
    for command in commands {
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["export", setting] => {
                let (name, value) = setting.split_once('=').unwrap();
                ids.clone().for_each(|id| orderers.set(id..=id, name, &at(id, value)));
            }
            ["sleep", seconds] => tokio::time::sleep(Duration::from_secs(seconds.parse().unwrap())).await,
            ["kill", ..] => {
                for id in ids.clone().filter(|id| orderers.runs(*id)).collect::<Vec<_>>() {
                    orderers.stop(id, Signal::SIGTERM).await;
                }
            }
            ["orderer", "start"] => {
                if page == MIGRATION {
                    orderers.replace()
                } else {
                    orderers.return_to(&fabric.programs)
                }
                for id in ids.clone() {
                    orderers.start_again(id).await;
                }
            }
            ["orderer", ..] => {
                for id in ids.clone() {
                    orderers.command(id, &at(id, command).split(' ').skip(1).collect::<Vec<_>>()).unwrap();
                }
            }
            ["osnadmin", ..] => {
                for id in ids.clone().filter(|id| orderers.runs(*id)) {
                    let said = shell(fabric, orderers, id, command);
                    assert!(said.contains("\"status\": \"active\""), "{said}");
                }
            }
            _ => panic!("the operator does not know {command}"),
        }
    }
}

/// What a command of the manual prints, on the machine of a node.
fn shell(fabric: &Fabric, orderers: &Orderers, id: u16, command: &str) -> String {
    let tls = orderers.keys.orderer(id.into()).join("tls");
    let file = |name: &str| tls.join(name).display().to_string();
    let (ca, certificate, key) = (file("ca.crt"), file("server.crt"), file("server.key"));
    let address = format!("127.0.0.1:{}", orderers.admin(id));
    let path = format!("{}:{}", fabric.programs.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-c", &command.replace("mychannel", CHANNEL)]).env("PATH", path);
    shell.env("admin", format!("-o {address} --ca-file {ca} --client-cert {certificate} --client-key {key}"));
    let output = shell.output_in_time().unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{command}: {said}{}", String::from_utf8_lossy(&output.stderr));
    said
}

/// These nodes come to serve one chain, which a peer takes, with each of these envelopes once in it; says how many
/// blocks it has. What signs its blocks may be any writer.
pub async fn one_chain(orderers: &Orderers, ids: &[u16], sent: &[Bytes]) -> u64 {
    let mut headers = Vec::new();
    for &id in ids {
        let mut chain = Vec::new();
        wait_until(&format!("orderer {id} serves all envelopes"), async || {
            let blocks = orderers.blocks(id).await.unwrap_or_default();
            chain = blocks.iter().map(|block| Block::decode(&block[..]).unwrap()).collect::<Vec<_>>();
            let entries: Vec<&Bytes> = chain.iter().flat_map(Block::entries).collect();
            Ok(sent.iter().all(|envelope| entries.iter().filter(|entry| **entry == envelope).count() == 1))
        })
        .await
        .unwrap();
        headers.push(check_as_a_peer(&chain));
    }
    let shortest = headers.iter().map(Vec::len).min().unwrap_or_default();
    assert!(headers.iter().all(|chain| chain[..shortest] == headers[0][..shortest]), "a fork");
    headers.iter().map(Vec::len).max().unwrap_or_default() as u64
}

fn check_as_a_peer(chain: &[Block]) -> Vec<BlockHeader> {
    let mut verifier = BlockVerifier::new(&ChannelConfig::from_block(&chain[0]).unwrap());
    let mut headers: Vec<BlockHeader> = vec![chain[0].header.clone().unwrap()];
    for (number, block) in (1..).zip(&chain[1..]) {
        let previous = headers.last().unwrap().hash();
        verifier.verify_block(block, number, Some(&previous)).unwrap();
        if fabric_proto::block::is_config(block.entries()) {
            verifier = BlockVerifier::new(&ChannelConfig::from_block(block).unwrap());
        }
        headers.push(block.header.clone().unwrap());
    }
    headers
}

/// A node serves these blocks, byte for byte in header and data.
async fn assert_begins_with(orderers: &Orderers, id: u16, chain: &[Block]) {
    let served = orderers.blocks(id).await.unwrap();
    assert!(served.len() > chain.len(), "nothing was ordered after them");
    for (ours, theirs) in served.iter().zip(chain) {
        let ours = Block::decode(&ours[..]).unwrap();
        assert_eq!((&ours.header, &ours.data), (&theirs.header, &theirs.data), "orderer {id}");
    }
}

/// Where an orderer of Fabric keeps the chain.
pub fn stock_chain(orderers: &Orderers, id: u16) -> PathBuf {
    orderers.data(id).join("chains").join(CHANNEL)
}

/// What a node says that comes late with a block that nobody else had.
pub const IS_OTHERWISE: &str = "the other consenters went on with this channel before a block that is here";

const TAKE_OVER_WITHOUT: &str = "ORDERER_BFT_ORDERING_TAKEOVERWITHOUT";

pub const MIGRATION: &str = "docs/migrate-from-fabric.md";

const OTHER_KEYS: &str = "taking over a network with keys from OpenSSL and in tokens";

const TAKEOVER: &str = "taking the place of Fabric's own orderers";
