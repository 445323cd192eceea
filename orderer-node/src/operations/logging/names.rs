//! The names of loggers: Fabric's for what has one of the same meaning, our own below Fabric's prefixes for the rest.
//!
//! The section below becomes a part of docs/reference/settings.md.
//!
//! # Logging
//!
//! `orderer` reads Fabric's two variables. `FABRIC_LOGGING_SPEC` has the form `[logger[,logger...]=]level[:...]`, for
//! example `warn:orderer.consensus=debug`. The default is `info`.
//!
//! - The levels are `payload`, `debug`, `info`, `warn`, `error`, `dpanic`, `panic` and `fatal`. `notice`, `warning` and
//!   `critical` mean `info`, `warn` and `error`.
//! - A logger includes all loggers below it, unless its name ends in a dot. The longest matching name wins.
//! - Names of Fabric's loggers that do not exist here are accepted.
//!
//! | logger | subject |
//! |---|---|
//! | `orderer.common.server`, `localconfig`, `msp` | start and stop, settings, the local MSP |
//! | `orderer.common.multichannel` | channels that are joined, moved and removed |
//! | `orderer.common.channelparticipation`, `fabhttp` | the API of `osnadmin` |
//! | `orderer.common.broadcast`, `common.deliver` | clients' calls |
//! | `orderer.common.api.refusals` | why a client was refused |
//! | `comm.grpc.server`, `comm.tls` | clients' connections |
//! | `orderer.common.cluster` | links between nodes |
//! | `orderer.common.onboarding` | fetching blocks from other nodes |
//! | `orderer.consensus.bft` | the protocol, its journal and its checkpoints |
//! | `blkstorage` | ledgers |
//!
//! `FABRIC_LOGGING_FORMAT` is `json`, `logfmt`, or a text with `%{time}`, `%{id}`, `%{level}`, `%{module}`,
//! `%{shortfunc}`, `%{message}` and `%{color}`, each with Fabric's options. By default, lines look like Fabric's. Times
//! are in UTC, `%{shortfunc}` is the last part of the module's name, and colours appear only on terminals.
//!
//! `frontend-shim` reads the variable `RUST_LOG` instead, which has the form of `log` in `node.toml`.

use std::borrow::Cow;

use frontend_shim::process::log::{FRONTEND_TARGETS, TargetTable, released_target};

/// The logger of a tracing target (a module path). A module below an entry of the table keeps its own name there:
/// `crate::mesh::dialer` is `orderer.common.cluster.dialer`.
#[must_use]
pub fn logger_of(module: &str) -> Cow<'_, str> {
    match released_target(TARGETS, module) {
        Cow::Borrowed(target) => logger_of_target(target),
        Cow::Owned(target) => Cow::Owned(logger_of_target(&target).into_owned()),
    }
}

fn logger_of_target(target: &str) -> Cow<'_, str> {
    let below = |prefix: &str| target.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with("::"));
    let fitting = LOGGERS.iter().filter_map(|&(prefix, logger)| Some((prefix.len(), logger, below(prefix)?)));
    match fitting.max_by_key(|&(length, ..)| length) {
        Some((_, logger, "")) => Cow::Borrowed(logger),
        Some((_, logger, rest)) => Cow::Owned(format!("{logger}{}", rest.replace("::", "."))),
        None if target.contains("::") => Cow::Owned(target.replace("::", ".")),
        None => Cow::Borrowed(target),
    }
}

/// The released targets of all moved modules that a node logs from.
pub const TARGETS: &[TargetTable] = &[FRONTEND_TARGETS, NODE_TARGETS];

const NODE_TARGETS: TargetTable = &[
    ("block_store::fabric_ledger", "orderer_node::fabric_ledger"),
    ("devnet", "orderer_node::dev"),
    ("ordering_node", "orderer_node"),
    ("ordering_node::channels::catch_up", "orderer_node::block_catch_up"),
    ("ordering_node::channels::participation", "orderer_node::participation"),
    ("ordering_node::channels::registrar", "orderer_node::registrar"),
    ("ordering_node::channels::registrar::follower_task", "orderer_node::registrar"),
    ("ordering_node::channels::registrar::ledgers::fast_forward", "orderer_node::registrar::ledgers::late_start"),
    ("ordering_node::channels::registrar::move_detection", "orderer_node::registrar::lookout"),
    ("ordering_node::channels::registrar::role", "orderer_node::registrar"),
    ("ordering_node::channels::registrar::startup", "orderer_node::registrar"),
    ("ordering_node::config::orderer_yaml", "orderer_node::orderer_yaml"),
    ("ordering_node::execution::application", "orderer_node::application"),
    ("ordering_node::execution::embedded", "orderer_node::embedded"),
    ("ordering_node::execution::group", "orderer_node::group"),
    ("ordering_node::execution::hosted", "orderer_node::effects"),
    ("ordering_node::execution::resubmission", "orderer_node::left_over"),
    ("ordering_node::execution::resubmission::spool", "orderer_node::left_over::kept"),
    ("ordering_node::node::builder", "orderer_node::node"),
    ("ordering_node::node::connections", "orderer_node::node"),
    ("ordering_node::operations::disk_space", "orderer_node::room"),
    ("ordering_node::operations::http_server", "orderer_node::http_server"),
    ("ordering_node::operations::logging", "orderer_node::logging"),
    ("ordering_node::runtime", "orderer_node::node"),
    ("ordering_node::sessions::block_server", "orderer_node::block_catch_up::door"),
    ("ordering_node::sessions::credential_store", "orderer_node::credential_store"),
    ("ordering_node::sessions::dispatch_messages", "orderer_node::sessions::hints"),
    ("ordering_node::sessions::inbound", "orderer_node::sessions"),
    ("replica_host::journal", "orderer_node::journal"),
    ("replica_host::keys::store", "orderer_node::vote_key_store"),
    ("replica_host::mesh", "orderer_node::mesh"),
    ("replica_host::mesh::acceptor", "orderer_node::mesh::door"),
    ("replica_host::mesh::inbound", "orderer_node::mesh::acceptor"),
    ("replica_host::net::listener", "orderer_node::listener"),
    ("replica_host::replica::checkpointing", "orderer_node::effects::keeping"),
    ("replica_host::replica::disk_thread", "orderer_node::disk_thread"),
    ("replica_host::replica::effects", "orderer_node::effects"),
    ("replica_host::replica::inbound", "orderer_node::group"),
    ("replica_host::replica::misbehaviour", "orderer_node::effects"),
    ("replica_host::replica::own_requests", "orderer_node::own_requests"),
    ("replica_host::replica::own_votes", "orderer_node::own_votes"),
    ("replica_host::replica::past", "orderer_node::group::past"),
    ("replica_host::replica::recovery", "orderer_node::group::recovery"),
    ("replica_host::replica::serving", "orderer_node::effects::serving"),
    ("replica_host::replica::task", "orderer_node::replica_task"),
];

/// Targets and their loggers. The longest target that fits counts; other crates keep their names.
pub const LOGGERS: &[(&str, &str)] = &[
    ("blockcutter", "orderer.common.blockcutter"),
    ("fabric_channel", "common.channelconfig"),
    ("frontend_shim", "orderer.common"),
    ("frontend_shim::admission", "orderer.common.msgprocessor"),
    ("frontend_shim::broadcast", "orderer.common.broadcast"),
    ("frontend_shim::channels", "orderer.common.multichannel"),
    ("frontend_shim::collector", "orderer.consensus.bft.collector"),
    ("frontend_shim::config_update", "common.configtx"),
    ("frontend_shim::deliver", "common.deliver"),
    ("frontend_shim::ledger", "blkstorage"),
    ("frontend_shim::local_msp", "msp"),
    ("frontend_shim::service", "comm.grpc.server"),
    ("frontend_shim::tls", "comm.tls"),
    ("mod_smart", "orderer.consensus.bft"),
    ("orderer", "orderer.common.server"),
    ("orderer_node", "orderer.consensus.bft"),
    ("orderer_node::administration", "orderer.common.channelparticipation"),
    ("orderer_node::block_catch_up", "orderer.common.onboarding"),
    ("orderer_node::config", "localconfig"),
    ("orderer_node::http_server", "fabhttp"),
    ("orderer_node::joined", "orderer.common.multichannel"),
    ("orderer_node::listener", "comm.grpc.server"),
    ("orderer_node::logging", "flogging"),
    ("orderer_node::mesh", "orderer.common.cluster"),
    ("orderer_node::node", "orderer.common.server"),
    ("orderer_node::orderer_yaml", "localconfig"),
    ("orderer_node::operations", "orderer.operations"),
    ("orderer_node::operations::certificate_expiry", "certmonitor"),
    ("orderer_node::participation", "orderer.common.channelparticipation"),
    ("orderer_node::registrar", "orderer.common.multichannel"),
    ("orderer_node::status", "orderer.operations"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_have_fabrics_names_where_there_are_any() {
        for (target, logger) in [
            ("frontend_shim::broadcast", "orderer.common.broadcast"),
            ("orderer_node::mesh::dialer", "orderer.common.cluster.dialer"),
            ("orderer_node::meshes", "orderer.consensus.bft.meshes"),
            ("orderer_node::journal", "orderer.consensus.bft.journal"),
            ("replica_host::mesh::dialer", "orderer.common.cluster.dialer"),
            ("ordering_node::operations::http_server", "fabhttp"),
            ("ordering_node::node", "orderer.common.server"),
            ("orderer", "orderer.common.server"),
            ("mod_smart", "orderer.consensus.bft"),
            ("hyper::proto::h2", "hyper.proto.h2"),
            ("rustls", "rustls"),
        ] {
            assert_eq!(logger_of(target), logger);
        }
    }

    #[test]
    fn the_modules_of_this_crate_log_under_the_name_of_the_program() {
        assert_eq!(released_target(TARGETS, env!("CARGO_CRATE_NAME")), "orderer_node");
        assert_eq!(released_target(TARGETS, module_path!()), "orderer_node::logging::names::tests");
    }

    #[test]
    fn every_logger_can_stand_in_a_specification() {
        for (_, logger) in LOGGERS {
            assert!(format!("{logger}=debug").parse::<super::super::Spec>().is_ok(), "{logger}");
        }
    }
}
