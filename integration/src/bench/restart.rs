//! Restarts a network that `dev` has prepared, with settings for which `dev` has no option.

use std::process::Command;

use crate::dev_network::run::{DevRun, restart_node};
use crate::loadgen::result_files::write_json;
use crate::process::Process;
use crate::{binary, settings};

/// `dev` follows its nodes as a client, so it needs their frontends. The cost of a node alone is measured without them.
pub(super) async fn without_frontends(run: &mut DevRun) -> anyhow::Result<()> {
    for node in &run.file.nodes {
        settings::set(&node.config, "BFT.EmbeddedFrontend", false)?;
        settings::set(&node.config, "BFT.Sockets.Broadcast", ())?;
    }
    restart(run)?;
    let sockets = run.file.frontends.iter().map(|frontend| frontend.status_socket.clone()).collect();
    run.wait_until_open(sockets).await
}

/// Sampling misses too many of the few visits to a serial stage in a short load.
pub(super) async fn timing_every_visit(run: &mut DevRun) -> anyhow::Result<()> {
    run.file.nodes.iter().try_for_each(|node| settings::set(&node.config, "BFT.StageTimesExact", true))?;
    restart(run)?;
    let sockets = run.file.nodes.iter().map(|node| node.status_socket.clone()).collect();
    run.wait_until_open(sockets).await
}

/// Stops `dev`, starts its nodes and frontends again, and notes the new processes in its `network.json`.
fn restart(run: &mut DevRun) -> anyhow::Result<()> {
    run.stop();
    for node in &mut run.file.nodes {
        let process = restart_node(node)?;
        node.pid = process.id();
        run.processes.push(process);
    }
    for frontend in &mut run.file.frontends {
        let program = Command::new(binary::beside("frontend-shim")?);
        let process = Process::start_with_settings(&frontend.name, program, &frontend.config, &frontend.log)?;
        frontend.pid = process.id();
        run.processes.push(process);
    }
    write_json(&run.file, &run.network_file())
}
