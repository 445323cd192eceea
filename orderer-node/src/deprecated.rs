//! The module paths of earlier releases.
#![allow(deprecated)]

frontend_shim::moved! {
    administration => crate::channels::administration,
    application => crate::execution::application,
    block_catch_up => crate::channels::catch_up,
    checkpoint => replica_host::checkpoint,
    clock => replica_host::replica::clock,
    credential_store => crate::sessions::credential_store,
    disk => replica_host::disk,
    disk_thread => replica_host::replica::disk_thread,
    effects => replica_host::replica::serving {
        pub use crate::execution::hosted::Control;
        pub use replica_host::replica::misbehaviour::MisbehaviourCounts;
        pub use replica_host::replica::progress::Progress;
    },
    embedded => crate::execution::embedded,
    fabric_ledger => block_store::fabric_ledger,
    group => crate::execution::group,
    hand_over => crate::operations::hand_over,
    http_server => crate::operations::http_server,
    joined => crate::execution::joined,
    journal => replica_host::journal,
    judge => crate::execution::validator {
        pub use crate::execution::validator::BodyValidator as BodyJudge;
        pub use replica_host::replica::waiting_room::WaitingRoom;
    },
    left_over => crate::execution::resubmission {
        pub use crate::execution::resubmission::Resubmissions as LeftOvers;
        pub use crate::execution::resubmission::ResubmissionQueue as LeftOverQueue;
        pub use crate::execution::resubmission::Spool as Kept;
        pub use crate::execution::resubmission::resubmissions as left_overs;
    },
    listener => replica_host::net::listener {
        pub use replica_host::net::listener::Priority as Standing;
        pub use replica_host::net::listener::Acceptor as Door;
        pub use replica_host::net::listener::Acceptors as Doors;
        pub use replica_host::net::listener::acceptor as door;
        pub use replica_host::net::listener::classifying_acceptor as judging_door;
    },
    logging => crate::operations::logging,
    mesh => replica_host::mesh {
        pub use replica_host::mesh::MeshAcceptor as MeshDoor;
        pub use replica_host::mesh::MeshAcceptorCounters as MeshDoorCounters;
    },
    orderer_yaml => crate::config::orderer_yaml,
    own_requests => replica_host::replica::own_requests,
    own_votes => replica_host::replica::own_votes,
    participation => crate::channels::participation,
    registrar => crate::channels::registrar,
    replica_task => replica_host::replica::task {
        pub use replica_host::replica::actions::{name_open_sessions, split};
        pub use replica_host::replica::task::ReplicaStatus as ReplicaStanding;
        pub use replica_host::replica::task::status_of as stand;
    },
    room => crate::operations::disk_space,
    signer => crate::execution::signer,
    status => crate::operations::status,
    tentative => crate::execution::tentative,
    version => crate::operations::version,
    vote_arrivals => replica_host::replica::vote_arrivals,
    work_pool => replica_host::work_pool,
}
