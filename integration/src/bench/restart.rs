//! Restarts a network that `dev` has prepared, with settings for which `dev` has no option.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use toml::Table;

use crate::binary;
use crate::dev_network::run::{DevRun, restart_node};
use crate::loadgen::result_files::write_json;
use crate::process::Process;

/// `dev` follows its nodes as a client, so it needs their frontends. The cost of a node alone is measured without them.
pub(super) async fn without_frontends(run: &mut DevRun) -> anyhow::Result<()> {
    restart(run, without_frontend)?;
    let sockets = run.file.frontends.iter().map(|frontend| frontend.status_socket.clone()).collect();
    run.wait_until_open(sockets).await
}

/// Sampling misses too many of the few visits to a serial stage in a short load.
pub(super) async fn timing_every_visit(run: &mut DevRun) -> anyhow::Result<()> {
    restart(run, |mut config| {
        config.insert("stage_times_exact".to_owned(), true.into());
        Ok(config)
    })?;
    let sockets = run.file.nodes.iter().map(|node| node.status_socket.clone()).collect();
    run.wait_until_open(sockets).await
}

type Change = fn(Table) -> anyhow::Result<Table>;

/// Stops `dev`, starts its nodes and frontends again, and notes the new processes in its `network.json`.
fn restart(run: &mut DevRun, change: Change) -> anyhow::Result<()> {
    run.stop();
    for node in &mut run.file.nodes {
        rewrite(&node.config, change).with_context(|| node.config.display().to_string())?;
        let process = restart_node(node)?;
        node.pid = process.id();
        run.processes.push(process);
    }
    for frontend in &mut run.file.frontends {
        let program = binary::beside("frontend-shim")?;
        let process =
            Process::start_frontend(&frontend.name, &program, &Default::default(), &frontend.config, &frontend.log)?;
        frontend.pid = process.id();
        run.processes.push(process);
    }
    write_json(&run.file, &run.network_file())
}

fn rewrite(config: &Path, change: Change) -> anyhow::Result<()> {
    let changed = change(fs::read_to_string(config)?.parse()?)?;
    Ok(fs::write(config, toml::to_string(&changed)?)?)
}

fn without_frontend(mut config: Table) -> anyhow::Result<Table> {
    config.insert("embedded_frontend".to_owned(), false.into());
    let sockets = config.get_mut("sockets").and_then(toml::Value::as_table_mut).context("no [sockets]")?;
    sockets.remove("broadcast");
    Ok(config)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_what_serves_clients_is_taken_out() {
        let given: Table = "data_dir = 'd'\n[sockets]\nbroadcast = 'b'\nstatus = 's'\n".parse().unwrap();
        let expected: Table = "data_dir = 'd'\nembedded_frontend = false\n[sockets]\nstatus = 's'\n".parse().unwrap();
        assert_eq!(without_frontend(given).unwrap(), expected);
        assert!(without_frontend(Table::new()).is_err());
    }
}
