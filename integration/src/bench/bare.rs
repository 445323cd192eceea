//! Restarts a network that `dev` has prepared, without embedded frontends.
//!
//! `dev` follows its nodes as a client, so it needs their frontends. The cost of an ordering node alone is measured
//! without them.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use toml::Table;

use crate::binary;
use crate::dev_network::run::{DevRun, restart_node};
use crate::loadgen::result_files::write_json;
use crate::process::Process;

/// Stops `dev`, starts its nodes and frontends again, and notes the new processes in its `network.json`.
///
/// # Errors
/// A configuration cannot be changed, or a process does not start.
pub(super) async fn restart(run: &mut DevRun) -> anyhow::Result<()> {
    run.stop();
    for node in &mut run.file.nodes {
        serve_no_clients(&node.config).with_context(|| node.config.display().to_string())?;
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
    write_json(&run.file, &run.network_file())?;
    let sockets = run.file.frontends.iter().map(|frontend| frontend.status_socket.clone()).collect();
    run.wait_until_open(sockets).await
}

fn serve_no_clients(config: &Path) -> anyhow::Result<()> {
    let changed = without_frontend(fs::read_to_string(config)?.parse()?)?;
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
