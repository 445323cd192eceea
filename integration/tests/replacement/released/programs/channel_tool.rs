//! A user of `channel-tool`: a program that calls the commands of `channel` as functions.

use std::process::ExitCode;

use channel_tool::arguments::{Arguments, Command, InspectArgs, Kind, VerifyArgs};
use channel_tool::{Usage, describe, exit_code, run};
use clap::Parser as _;

use super::{ADMIN_MSP, fixture};

fn call(command: Command) -> anyhow::Result<String> {
    let mut report = String::new();
    run(Arguments { command }, &mut report).map(|()| report)
}

fn call_with(words: &[&str]) -> anyhow::Result<String> {
    call(Arguments::try_parse_from(["channel"].iter().chain(words))?.command)
}

#[test]
fn a_block_is_inspected() {
    let inspect = InspectArgs { file: fixture("bft-chain/3.block"), json: true, kind: Some(Kind::Block) };
    let block: serde_json::Value = serde_json::from_str(&call(Command::Inspect(inspect)).unwrap()).unwrap();
    assert_eq!(block["header"]["number"], "3");
}

#[test]
fn a_chain_is_verified() {
    let verify = |from_trusted| {
        let (blocks, genesis) = (vec![fixture("bft-chain")], fixture("bft-chain/0.block"));
        call(Command::Verify(VerifyArgs { blocks, genesis, from_trusted }))
    };
    let report = verify(None).unwrap();
    assert!(report.contains("block 4, header hash "), "{report}");
    let error = verify(Some("no number".into())).unwrap_err();
    assert!(error.is::<Usage>());
    assert_eq!(exit_code(&error), ExitCode::from(2));
}

#[test]
fn an_update_is_made_signed_and_explained() {
    let folder = tempfile::tempdir().unwrap();
    let paths = [fixture("bft/genesis.block"), folder.path().join("update.pb"), fixture(ADMIN_MSP)];
    let [config, update, admin] = paths.each_ref().map(|path| path.to_str().unwrap());
    let explain = || call_with(&["explain", "--config", config, "--update", update]);
    call_with(&["update", "batch-size", "--config", config, "--max-messages", "77", "--out", update]).unwrap();
    let refusal = describe(&explain().unwrap_err());
    assert!(refusal.starts_with("would be refused now"), "{refusal}");
    call_with(&["update", "sign", "--msp-dir", admin, "--msp-id", "OrdererMSP", update]).unwrap();
    let report = explain().unwrap();
    assert!(report.contains("verdict: the update would be accepted"), "{report}");
}
