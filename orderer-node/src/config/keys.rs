//! The table of the keys of `orderer.yaml`, with the reason for each that this node ignores.
//!
//! Names and meanings are Fabric's (fabric-channel/CONTRACT.md#orderer-settings). The table has the keys of v3, and
//! those that only v1.4 to v2.5 had. `BFT` is our own section.

use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Whether this program reads a known key or ignores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Read,
    /// The key and all keys below it are known but ignored.
    Ignored(Reason),
}

/// Why a known key is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Pinned,
    Transport,
    Raft,
    Go,
    Old,
    Hardware,
    Lenient,
}

impl Reason {
    /// The explanation that follows the list of ignored keys in a notice.
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Pinned => "not needed: nodes know each other by the certificates in the channel configuration",
            Self::Transport => "not needed: they tune the cluster transport of Fabric, which is not used",
            Self::Raft => "not needed: they belong to Raft",
            Self::Go => "not served: they switch on tools of Fabric's Go programs",
            Self::Old => "left over from older versions of Fabric",
            Self::Hardware => "not needed: this node creates no keys in a token, and verifies in software",
            Self::Lenient => "not needed: clients may ping as often as they like",
        }
    }
}

/// What a name in `orderer.yaml`, or the name of a variable, refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// A key with a value.
    Key(&'static str),
    /// A section: a prefix of keys.
    Section(&'static str),
    /// A key or section that is ignored.
    Ignored(Reason),
}

/// Looks up `name` in `section` (`""` for the top level), ignoring case.
pub(super) fn within(section: &str, name: &str) -> Option<Place> {
    let path = join(section, name);
    let same = |known: &str| known.eq_ignore_ascii_case(&path);
    if let Some(&(key, meaning)) = KEYS.iter().find(|(key, _)| same(key)) {
        return Some(match meaning {
            Use::Read => Place::Key(key),
            Use::Ignored(reason) => Place::Ignored(reason),
        });
    }
    if let Some(section) = SECTIONS.iter().find(|known| same(known)) {
        return Some(Place::Section(section));
    }
    // Ignore any unknown key under `Consensus`, because Fabric's consensus plugins have no fixed schema.
    section.eq_ignore_ascii_case("Consensus").then_some(Place::Ignored(Reason::Raft))
}

/// The names that a section may contain.
pub(super) fn names_in(section: &str) -> BTreeSet<&'static str> {
    let below = |path: &'static str| match section {
        "" => Some(path),
        _ => path.strip_prefix(section)?.strip_prefix('.'),
    };
    let names = KEYS.iter().filter_map(|&(key, _)| below(key));
    names.map(|rest| rest.split('.').next().unwrap_or(rest)).collect()
}

/// What an environment variable overrides. Sections cannot be overridden as a whole.
pub(super) fn overridden_by(variable: &str) -> Option<Place> {
    let rest = variable.strip_prefix(PREFIX)?;
    let below = |path: &str| rest.strip_prefix(&upper(path)).is_some_and(|rest| rest.starts_with('_'));
    KEYS.iter().find_map(|&(key, meaning)| match meaning {
        Use::Read => (upper(key) == rest).then_some(Place::Key(key)),
        Use::Ignored(reason) => (upper(key) == rest || below(key)).then_some(Place::Ignored(reason)),
    })
}

/// The variable that overrides a key.
pub(super) fn variable_of(key: &str) -> String {
    format!("{PREFIX}{}", upper(key))
}

/// The variables of all keys that are read.
pub(super) fn variables() -> impl Iterator<Item = String> {
    KEYS.iter().filter(|(_, meaning)| *meaning == Use::Read).map(|(key, _)| variable_of(key))
}

/// Whether `key` is the exact spelling of a key that is read.
pub(super) fn is_read(key: &str) -> bool {
    KEYS.iter().any(|&(known, meaning)| known == key && meaning == Use::Read) || LISTENER_KEYS.contains(&key)
}

/// The prefix of the environment variables that override settings.
pub(super) const PREFIX: &str = "ORDERER_";

pub(super) const WAL_DIR: &str = "Consensus.WALDir";
pub(super) const SNAP_DIR: &str = "Consensus.SnapDir";
pub(super) const JOURNAL_DIR: &str = "BFT.JournalDir";
/// The keys whose text is taken literally, and where no "file not found" would reveal stray quotes or spaces. The node
/// warns if their values have any.
pub(super) const LITERAL_KEYS: [&str; 8] = [
    "General.LocalMSPID",
    "General.BCCSP.PKCS11.Library",
    "General.BCCSP.PKCS11.Label",
    "General.BCCSP.PKCS11.Pin",
    "FileLedger.Location",
    "Metrics.Statsd.Prefix",
    WAL_DIR,
    JOURNAL_DIR,
];
/// The setting for the keystore folder, as Fabric's sample file spells it.
pub(super) const KEY_STORE: &str = "General.BCCSP.SW.FileKeyStore.KeyStore";
/// The setting for the keystore folder, as Fabric's orderer actually reads it.
pub(super) const KEY_STORE_PATH: &str = "General.BCCSP.SW.FileKeyStore.KeyStorePath";
/// The keys whose values are lists of sections. No variable can set them.
pub(super) const LISTS_OF_SECTIONS: [&str; 2] = [KEY_IDS, LISTENERS];
pub(super) const LISTENERS: &str = "BFT.Listeners";
/// The keys of one entry of [`LISTENERS`].
pub(super) const LISTENER_KEYS: [&str; 8] = [
    "BFT.Listeners.Address",
    "BFT.Listeners.Socket",
    "BFT.Listeners.Mode",
    "BFT.Listeners.TLS.Certificate",
    "BFT.Listeners.TLS.PrivateKey",
    "BFT.Listeners.TLS.ClientAuthRequired",
    "BFT.Listeners.TLS.ClientRootCAs",
    "BFT.Listeners.TLS.TLSHandshakeTimeShift",
];
pub(super) const KEY_IDS: &str = "General.BCCSP.PKCS11.KeyIDs";

pub(super) fn join(section: &str, name: &str) -> String {
    if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") }
}

fn upper(path: &str) -> String {
    path.replace('.', "_").to_ascii_uppercase()
}

static SECTIONS: LazyLock<BTreeSet<&'static str>> = LazyLock::new(|| {
    let prefixes = |key: &'static str| key.match_indices('.').map(move |(end, _)| &key[..end]);
    KEYS.iter().flat_map(|&(key, _)| prefixes(key)).collect()
});

use Reason::{Go, Hardware, Lenient, Old, Pinned, Raft, Transport};
use Use::{Ignored, Read};

const KEYS: &[(&str, Use)] = &[
    ("General.ListenAddress", Read),
    ("General.ListenPort", Read),
    ("General.TLS.Enabled", Read),
    ("General.TLS.PrivateKey", Read),
    ("General.TLS.Certificate", Read),
    ("General.TLS.RootCAs", Ignored(Pinned)),
    ("General.TLS.ClientAuthRequired", Read),
    ("General.TLS.ClientRootCAs", Read),
    ("General.TLS.TLSHandshakeTimeShift", Read),
    ("General.Keepalive.ServerMinInterval", Ignored(Lenient)),
    ("General.Keepalive.ServerInterval", Read),
    ("General.Keepalive.ServerTimeout", Read),
    ("General.Backoff", Ignored(Transport)),
    ("General.ConnectionTimeout", Read),
    ("General.MaxRecvMsgSize", Read),
    ("General.MaxSendMsgSize", Read),
    ("General.MaxConcurrentStreams", Read),
    ("General.Limits.DeliverSeekTimeout", Read),
    ("General.Limits.Concurrency.DeliverPreAuth", Read),
    ("General.Limits.Concurrency.DeliverService", Read),
    ("General.Limits.Concurrency.DeliverHeaderService", Read),
    ("General.Limits.Concurrency.ClusterReplication", Read),
    ("General.Limits.Concurrency.BroadcastPreAuth", Read),
    ("General.Limits.Concurrency.BroadcastService", Read),
    ("General.Throttling.Rate", Read),
    ("General.Throttling.InactivityTimeout", Read),
    ("General.BootstrapMethod", Read),
    ("General.BootstrapFile", Ignored(Old)),
    ("General.GenesisMethod", Read),
    ("General.GenesisFile", Ignored(Old)),
    ("General.GenesisProfile", Ignored(Old)),
    ("General.SystemChannel", Ignored(Old)),
    ("General.LedgerType", Ignored(Old)),
    ("General.LogLevel", Ignored(Old)),
    ("General.LogFormat", Ignored(Old)),
    ("General.LocalMSPDir", Read),
    ("General.LocalMSPID", Read),
    ("General.Profile", Ignored(Go)),
    ("General.BCCSP.Default", Read),
    ("General.BCCSP.SW.Hash", Read),
    ("General.BCCSP.SW.Security", Read),
    (KEY_STORE, Read),
    (KEY_STORE_PATH, Read),
    ("General.BCCSP.PKCS11.Library", Read),
    ("General.BCCSP.PKCS11.Label", Read),
    ("General.BCCSP.PKCS11.Pin", Read),
    ("General.BCCSP.PKCS11.Hash", Read),
    ("General.BCCSP.PKCS11.Security", Read),
    ("General.BCCSP.PKCS11.AltID", Read),
    (KEY_IDS, Read),
    ("General.BCCSP.PKCS11.SoftwareVerify", Ignored(Hardware)),
    ("General.BCCSP.PKCS11.Immutable", Ignored(Hardware)),
    ("General.BCCSP.PKCS11.FileKeyStore", Ignored(Hardware)),
    ("General.Authentication.TimeWindow", Read),
    ("General.Authentication.NoExpirationChecks", Read),
    ("General.Cluster.ListenAddress", Read),
    ("General.Cluster.ListenPort", Read),
    ("General.Cluster.ServerCertificate", Read),
    ("General.Cluster.ServerPrivateKey", Read),
    ("General.Cluster.ClientCertificate", Read),
    ("General.Cluster.ClientPrivateKey", Read),
    ("General.Cluster.RootCAs", Ignored(Pinned)),
    ("General.Cluster.TLSHandshakeTimeShift", Ignored(Pinned)),
    ("General.Cluster.CertExpirationWarningThreshold", Read),
    ("General.Cluster.DialTimeout", Ignored(Transport)),
    ("General.Cluster.RPCTimeout", Ignored(Transport)),
    ("General.Cluster.ReplicationBufferSize", Ignored(Transport)),
    ("General.Cluster.ReplicationPullTimeout", Ignored(Transport)),
    ("General.Cluster.ReplicationRetryTimeout", Ignored(Transport)),
    ("General.Cluster.ReplicationBackgroundRefreshInterval", Ignored(Transport)),
    ("General.Cluster.ReplicationMaxRetries", Ignored(Transport)),
    ("General.Cluster.ReplicationPolicy", Ignored(Transport)),
    ("General.Cluster.SendBufferSize", Ignored(Transport)),
    ("FileLedger.Location", Read),
    ("FileLedger.Prefix", Ignored(Old)),
    ("RAMLedger", Ignored(Old)),
    ("Kafka", Ignored(Old)),
    ("Debug", Ignored(Go)),
    ("Operations.ListenAddress", Read),
    ("Operations.TLS.Enabled", Read),
    ("Operations.TLS.Certificate", Read),
    ("Operations.TLS.PrivateKey", Read),
    ("Operations.TLS.ClientAuthRequired", Read),
    ("Operations.TLS.ClientRootCAs", Read),
    ("Operations.TLS.RootCAs", Ignored(Pinned)),
    ("Operations.TLS.TLSHandshakeTimeShift", Read),
    ("Metrics.Provider", Read),
    ("Metrics.Statsd.Network", Read),
    ("Metrics.Statsd.Address", Read),
    ("Metrics.Statsd.WriteInterval", Read),
    ("Metrics.Statsd.Prefix", Read),
    ("Admin.ListenAddress", Read),
    ("Admin.TLS.Enabled", Read),
    ("Admin.TLS.Certificate", Read),
    ("Admin.TLS.PrivateKey", Read),
    ("Admin.TLS.ClientAuthRequired", Read),
    ("Admin.TLS.ClientRootCAs", Read),
    ("Admin.TLS.RootCAs", Ignored(Pinned)),
    ("Admin.TLS.TLSHandshakeTimeShift", Read),
    ("ChannelParticipation.Enabled", Read),
    ("ChannelParticipation.MaxRequestBodySize", Read),
    (WAL_DIR, Read),
    (SNAP_DIR, Read),
    ("Consensus.EvictionSuspicion", Ignored(Raft)),
    ("Consensus.TickIntervalOverride", Ignored(Raft)),
    ("Consensus.Type", Ignored(Raft)),
    (JOURNAL_DIR, Read),
    ("BFT.Durability", Read),
    ("BFT.Verification", Read),
    ("BFT.EmbeddedFrontend", Read),
    ("BFT.SignatureTables", Read),
    ("BFT.StageTimes", Read),
    ("BFT.StageTimesExact", Read),
    ("BFT.ConnectionsMax", Read),
    ("BFT.Channels", Read),
    ("BFT.AddressOverrides", Read),
    (LISTENERS, Read),
    ("BFT.Audit.Dir", Read),
    ("BFT.Audit.MaxSize", Read),
    ("BFT.Ordering.RequestTimeout", Read),
    ("BFT.Ordering.RequestTimeoutMax", Read),
    ("BFT.Ordering.DecisionTime", Read),
    ("BFT.Ordering.CheckpointInterval", Read),
    ("BFT.Ordering.BatchRequestsMax", Read),
    ("BFT.Ordering.Level", Read),
    ("BFT.Ordering.RestTime", Read),
    ("BFT.Ordering.LedgerMiBMax", Read),
    ("BFT.Ordering.ScrubMiBPerSecond", Read),
    ("BFT.Ordering.ServeFollowed", Read),
    ("BFT.Ordering.TakeOverWithout", Read),
    ("BFT.Ordering.FaultModel", Read),
    ("BFT.Ordering.Delta", Read),
    ("BFT.Ordering.Heavy", Read),
    ("BFT.Ordering.Leaders", Read),
    ("BFT.Ordering.Window", Read),
    ("BFT.Ordering.Tentative", Read),
    ("BFT.Sockets.Broadcast", Read),
    ("BFT.Sockets.Status", Read),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_whatever_their_case() {
        assert_eq!(within("", "general"), Some(Place::Section("General")));
        assert_eq!(within("General", "tls"), Some(Place::Section("General.TLS")));
        assert_eq!(within("General.TLS", "rootcas"), Some(Place::Ignored(Pinned)));
        assert_eq!(within("General", "LISTENPORT"), Some(Place::Key("General.ListenPort")));
        assert_eq!(within("", "kafka"), Some(Place::Ignored(Old)));
        assert_eq!(within("Consensus", "whatever"), Some(Place::Ignored(Raft)));
        assert_eq!((within("General", "Port"), within("", "Generals")), (None, None));
    }

    #[test]
    fn variables_override_keys_but_not_sections() {
        assert_eq!(overridden_by("ORDERER_GENERAL_TLS_ENABLED"), Some(Place::Key("General.TLS.Enabled")));
        assert_eq!(overridden_by("ORDERER_KAFKA_RETRY_SHORTINTERVAL"), Some(Place::Ignored(Old)));
        assert_eq!(overridden_by("ORDERER_CONSENSUS_TYPE"), Some(Place::Ignored(Raft)));
        for nothing in ["ORDERER_GENERAL_TLS", "ORDERER_KAFKAESQUE", "ORDERER_", "GENERAL_LISTENPORT", "ORDERER_PORT"] {
            assert_eq!(overridden_by(nothing), None, "{nothing}");
        }
    }

    #[test]
    fn no_two_keys_have_one_variable_and_no_key_is_a_section() {
        let variables: BTreeSet<String> = KEYS.iter().map(|(key, _)| variable_of(key)).collect();
        assert_eq!(variables.len(), KEYS.len());
        assert!(KEYS.iter().all(|(key, _)| !SECTIONS.contains(key)));
    }

    #[test]
    fn the_names_in_a_section_are_those_right_below_it() {
        assert!(names_in("").is_superset(&BTreeSet::from(["General", "Admin", "BFT"])));
        assert_eq!(names_in("BFT.Sockets"), BTreeSet::from(["Broadcast", "Status"]));
        assert_eq!(names_in("General.BCCSP.SW"), BTreeSet::from(["Hash", "Security", "FileKeyStore"]));
    }
}
