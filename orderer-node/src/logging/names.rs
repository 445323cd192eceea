//! The names of loggers: Fabric's for what has one of the same meaning, our own below Fabric's prefixes for the rest.
//!
//! The section below becomes a part of docs/reference/settings.md.
//!
//! # Logging
//!
//! Both programs read Fabric's two variables. `FABRIC_LOGGING_SPEC` has the form `[logger[,logger...]=]level[:...]`, for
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

use std::borrow::Cow;

/// The logger name for a `tracing` target (a module path). A submodule of an entry in [`LOGGERS`] appends its own name:
/// `replica_host::mesh::dialer` is `orderer.common.cluster.dialer`.
#[must_use]
pub fn logger_of(target: &str) -> Cow<'_, str> {
    let below = |prefix: &str| target.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with("::"));
    let fitting = LOGGERS.iter().filter_map(|&(prefix, logger)| Some((prefix.len(), logger, below(prefix)?)));
    match fitting.max_by_key(|&(length, ..)| length) {
        Some((_, logger, "")) => Cow::Borrowed(logger),
        Some((_, logger, rest)) => Cow::Owned(format!("{logger}{}", rest.replace("::", "."))),
        None if target.contains("::") => Cow::Owned(target.replace("::", ".")),
        None => Cow::Borrowed(target),
    }
}

/// Module paths and their logger names. The longest matching path wins. A module that is not listed logs under its own
/// path, with dots.
pub const LOGGERS: &[(&str, &str)] = &[
    ("block_store", "blkstorage"),
    ("blockcutter", "orderer.common.blockcutter"),
    ("fabric_channel", "common.channelconfig"),
    ("frontend_shim", "orderer.common"),
    ("frontend_shim::admission", "orderer.common.msgprocessor"),
    ("frontend_shim::admission::config_update", "common.configtx"),
    ("frontend_shim::api::broadcast", "orderer.common.broadcast"),
    ("frontend_shim::api::deliver", "common.deliver"),
    ("frontend_shim::api::service", "comm.grpc.server"),
    ("frontend_shim::api::tls_clients", "comm.tls"),
    ("frontend_shim::channels", "orderer.common.multichannel"),
    ("frontend_shim::channels::channel", "orderer.common.multichannel"),
    ("frontend_shim::identity::local_msp", "msp"),
    ("frontend_shim::links", "orderer.consensus.bft"),
    ("mod_smart", "orderer.consensus.bft"),
    ("orderer_node", "orderer.consensus.bft"),
    ("orderer_node::channels", "orderer.common.multichannel"),
    ("orderer_node::channels::administration", "orderer.common.channelparticipation"),
    ("orderer_node::channels::participation", "orderer.common.channelparticipation"),
    ("orderer_node::cli", "orderer.common.server"),
    ("orderer_node::cli::start", "orderer.common.server"),
    ("orderer_node::commands::prune", "orderer.operations.prune"),
    ("orderer_node::config", "localconfig"),
    ("orderer_node::config::notice", "localconfig"),
    ("orderer_node::data_folder", "orderer.common.multichannel.data_folder"),
    ("orderer_node::data_folder::journal_folder", "orderer.common.server.journal_folder"),
    ("orderer_node::disk_space", "orderer.operations.disk_space"),
    ("orderer_node::execution::catch_up", "orderer.common.onboarding"),
    ("orderer_node::groups", "orderer.common.multichannel.groups"),
    ("orderer_node::groups::embedded", "orderer.consensus.bft.embedded"),
    ("orderer_node::groups::group", "orderer.consensus.bft.group"),
    ("orderer_node::health", "orderer.common.multichannel.health"),
    ("orderer_node::http_server", "fabhttp"),
    ("orderer_node::ledgers", "orderer.common.multichannel.ledgers"),
    ("orderer_node::life_lock", "orderer.common.multichannel.life_lock"),
    ("orderer_node::logging", "flogging"),
    ("orderer_node::node", "orderer.common.server"),
    ("orderer_node::operations", "orderer.operations"),
    ("orderer_node::operations::certificate_expiry", "certmonitor"),
    ("orderer_node::runtime", "orderer.common.server"),
    ("orderer_node::standalone", "orderer.common.server"),
    ("replica_host", "orderer.consensus.bft"),
    ("replica_host::mesh", "orderer.common.cluster"),
    ("replica_host::net::listener", "comm.grpc.server"),
    ("replica_host::tls", "comm.tls"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_have_fabrics_names_where_there_are_any() {
        for (target, logger) in [
            ("frontend_shim::api::broadcast", "orderer.common.broadcast"),
            ("replica_host::mesh::dialer", "orderer.common.cluster.dialer"),
            ("replica_host::meshes", "orderer.consensus.bft.meshes"),
            ("replica_host::journal", "orderer.consensus.bft.journal"),
            ("orderer_node::http_server", "fabhttp"),
            ("orderer_node::execution::catch_up::store", "orderer.common.onboarding.store"),
            ("orderer_node::health::serving", "orderer.common.multichannel.health.serving"),
            ("orderer_node::node", "orderer.common.server"),
            ("mod_smart", "orderer.consensus.bft"),
            ("hyper::proto::h2", "hyper.proto.h2"),
            ("rustls", "rustls"),
        ] {
            assert_eq!(logger_of(target), logger);
        }
    }

    #[test]
    fn every_path_in_the_table_is_a_module() {
        for (path, _) in LOGGERS {
            let (name, module) = path.split_once("::").unwrap_or((path, "lib"));
            let stem = format!(
                "{}/../{}/src/{}",
                env!("CARGO_MANIFEST_DIR"),
                name.replace('_', "-"),
                module.replace("::", "/")
            );
            let files = [format!("{stem}.rs"), format!("{stem}/mod.rs")];
            assert!(files.iter().any(|file| std::path::Path::new(file).exists()), "{path}");
        }
    }

    #[test]
    fn every_logger_can_stand_in_a_specification() {
        for (_, logger) in LOGGERS {
            assert!(format!("{logger}=debug").parse::<super::super::Spec>().is_ok(), "{logger}");
        }
    }
}
