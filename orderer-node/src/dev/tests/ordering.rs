//! Tests of the options for the ordering group.

use clap::Parser as _;
use replica_host::settings::GroupSettings;

use super::super::data_folder::DataFolder;
use super::super::network::Network;
use super::super::plan::ChannelOptions;
use super::super::{DevArgs, frontends, node_config};
use super::{options, reason};
use crate::config::load_file;

#[derive(clap::Parser)]
struct Line {
    #[command(flatten)]
    dev: DevArgs,
}

fn args(line: &str) -> DevArgs {
    Line::try_parse_from(std::iter::once("dev").chain(line.split_ascii_whitespace())).unwrap().dev
}

#[test]
fn nodes_and_frontends_are_told_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let data = DataFolder::open(dir.path()).unwrap();
    let material = data.own_material(&ChannelOptions { nodes: Some(5), ..options() }).unwrap();
    let network = Network::read(&material.genesis, &material.crypto).unwrap();
    let args = args("--window 4 --delta 1 --heavy 1,2 --leaders 3 --tentative --frontends 1 --level 2");
    let settings = args.ordering.settings(&network.config, None).unwrap();
    assert_eq!(settings.to_string(), "window 4; delta 1, heavy 1, 2; led first by 3; tentative");

    let files = data.node_files(&network.nodes[0]).unwrap();
    node_config::write(&network.nodes[0], &files, &material, &settings, args.verification, args.level).unwrap();
    assert_eq!(load_file(&files.config).unwrap().group_life.level.0, 2);
    assert_eq!(load_file(&files.config).unwrap().group_settings, settings);
    let planned = frontends::plan(1, &network.nodes).unwrap();
    let files = data.frontend_files("f1").unwrap();
    frontends::write(&planned[0], &files, &material, &settings).unwrap();
    let read = load_file(&files.config).unwrap();
    assert_eq!(read.group_settings, settings);
    let group = block_store::group::ordering_group_after(&network.config, 0, &read.group_settings).unwrap();
    assert_eq!((group.settings(), group.misfit()), (&settings, None));
}

#[test]
fn options_that_do_not_fit_the_nodes_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let data = DataFolder::open(dir.path()).unwrap();
    let material = data.own_material(&options()).unwrap();
    let network = Network::read(&material.genesis, &material.crypto).unwrap();
    let settings = |line: &str| args(line).ordering.settings(&network.config, None);
    assert_eq!(settings("").unwrap(), GroupSettings::default());
    for (line, expected) in [
        ("--window 0", "--window must be from 1 to 32"),
        (
            "--delta 1 --heavy 1,2",
            "--heavy: delta 1 with 2 heavy consenters is for 5 consenters (f = 1), and there are 4",
        ),
        ("--leaders 3,9", "--leaders names consenter 9, which the channel does not have"),
    ] {
        assert_eq!(reason(settings(line)), expected);
    }
}
