//! The module paths of earlier releases.
#![allow(deprecated)]

/// Declares deprecated modules that re-export their successors.
#[doc(hidden)]
#[macro_export]
macro_rules! moved {
    ($($old:ident => $($new:ident)::+ $({ $($more:item)* })?,)*) => {$(
        #[doc = concat!("Moved to `", stringify!($($new)::+), "`.")]
        #[deprecated(since = "0.2.0", note = "this module has moved; its documentation names the new path")]
        pub mod $old {
            pub use $($new)::+::*;
            $($($more)*)?
        }
    )*};
}

moved! {
    authentication => crate::admission::authentication,
    block_body => block_store::body,
    block_reading => block_store::fetch,
    body_search => frontend_client::body_search,
    broadcast => crate::api::broadcast {
        pub use crate::api::broadcast::BroadcastHandler as BroadcastDesk;
        pub use crate::admission::order::{Order, Submit, SubmitError};
    },
    certainty => frontend_client::finality {
        pub use frontend_client::finality::Finality as Certainty;
    },
    certificate => block_store::certificate {
        pub use block_store::certificate::CertificateVerifier as CertificateJudge;
        pub use block_store::certificate::VerifierError as JudgeError;
    },
    client => crate::api::client,
    config => crate::process::config,
    config_update => crate::admission::config_update,
    counters => crate::links::counters {
        pub use frontend_client::misbehaviour::Misbehaviour as Grievance;
    },
    deliver => crate::api::deliver {
        pub use crate::api::deliver::DeliverHandler as DeliverDesk;
    },
    descriptors => replica_host::net::descriptors,
    directory => replica_host::net::directory,
    disk => replica_host::disk,
    eras => block_store::consenter_history {
        pub use block_store::consenter_history::ConsenterSpan as Era;
        pub use block_store::consenter_history::consenter_spans as eras;
        pub use block_store::consenter_history::span_of as era_of;
    },
    frame => crate::links::frame {
        pub use frontend_client::message::{Bodies, Push, RequestAnswer, body_source};
    },
    framing => replica_host::net::framing,
    frontend => crate::links::frontend,
    group => block_store::group,
    group_policy => block_store::group::policy,
    group_settings => replica_host::settings,
    group_terms => replica_host::settings::handshake {
        pub use replica_host::settings::handshake::HandshakeParameters as GroupTerms;
    },
    in_flight => frontend_client::in_flight,
    keys => replica_host::keys::frontend,
    ledger => block_store::ledger,
    library_pace => replica_host::log::library_pace,
    local_msp => crate::identity::local_msp,
    node_limits => frontend_client::limits {
        pub use frontend_client::limits::BATCH_BYTES_MAX as BUNDLE_BYTES_MAX;
        pub use frontend_client::limits::BATCH_ENVELOPES_MAX as BUNDLE_ENVELOPES_MAX;
        pub use frontend_client::limits::BATCH_FOLLOWED_WITHIN as BUNDLE_FOLLOWED_WITHIN;
        pub use frontend_client::limits::BATCH_WAIT_MAX as BUNDLE_WAIT_MAX;
        pub use frontend_client::limits::BATCHES_APART as BUNDLES_APART;
        pub use frontend_client::limits::REPORT_INTERVAL as COMPLAINT_INTERVAL;
    },
    outbox => replica_host::net::outbox,
    printable => replica_host::log::printable,
    pushed_blocks => frontend_client::pushed_blocks,
    received => crate::api::received,
    room => crate::channels::room,
    router => crate::links::router,
    service => crate::api::service,
    session_number => replica_host::session_number,
    signing => crate::identity::signing,
    stages => replica_host::stages,
    standalone => crate::process::standalone,
    status => crate::process::status,
    tally => frontend_client::tally {
        pub use frontend_client::tally::SignatureVerifier as SignatureJudge;
    },
    tentative_blocks => block_store::tentative_blocks,
    tls => replica_host::tls,
    tls_clients => crate::api::tls_clients,
    tls_identity => replica_host::tls::identity,
    traffic => crate::channels::traffic,
    trusted_clients => replica_host::tls::trusted_clients,
    work_threads => replica_host::work_pool::threads,
}
