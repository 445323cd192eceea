//! The loads that `bench library` puts on both systems.

use crate::bench::args::LibraryLoad;

/// What the clients do. Each sends its next operation as soon as it has a result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) name: LibraryLoad,
    /// Of a request, and of its reply.
    pub(super) bytes: usize,
    pub(super) clients: usize,
    /// Operations that each client has in flight.
    pub(super) in_flight: usize,
    pub(super) is_query: bool,
}

impl Load {
    pub(super) const fn new(name: LibraryLoad, waiting_clients: usize) -> Self {
        use LibraryLoad::{
            Pipelined0, Pipelined1024, Query0, Query1024, Shared0, Shared1024, SharedQuery0, SharedQuery1024, Waiting0,
            Waiting1024,
        };
        let bytes = if matches!(name, Pipelined0 | Waiting0 | Shared0 | Query0 | SharedQuery0) { 0 } else { 1024 };
        let (clients, in_flight) = match name {
            Pipelined0 | Pipelined1024 => (4, 250),
            Waiting0 | Waiting1024 | Query0 | Query1024 => (waiting_clients, 1),
            Shared0 | Shared1024 | SharedQuery0 | SharedQuery1024 => (1, waiting_clients),
        };
        let is_query = matches!(name, Query0 | Query1024 | SharedQuery0 | SharedQuery1024);
        Self { name, bytes, clients, in_flight, is_query }
    }

    /// The load that does the same with BFT-SMaRt, whose proxy serves one waiting thread at a time.
    pub(super) const fn theirs(name: LibraryLoad) -> LibraryLoad {
        match name {
            LibraryLoad::Shared0 => LibraryLoad::Waiting0,
            LibraryLoad::Shared1024 => LibraryLoad::Waiting1024,
            LibraryLoad::SharedQuery0 => LibraryLoad::Query0,
            LibraryLoad::SharedQuery1024 => LibraryLoad::Query1024,
            same => same,
        }
    }

    /// A client records one of so many results. Recording all of a pipeline would cost more than our members do.
    pub(super) const fn results_per_record(&self) -> usize {
        if self.in_flight > 1 { 16 } else { 1 }
    }
}

impl std::fmt::Display for Load {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { bytes, clients, in_flight, is_query, .. } = self;
        let kind = if *is_query { "reads without ordering" } else { "ordered operations" };
        let theirs = Self::theirs(self.name);
        if theirs != self.name {
            let tasks = format!("{in_flight} tasks that share one client and wait for one result each");
            return write!(f, "{kind}, {bytes} B each way, {tasks}; for BFT-SMaRt this is the run of {theirs}");
        }
        write!(f, "{kind}, {bytes} B each way, {clients} clients with {in_flight} in flight each")
    }
}

pub(super) const MEMBERS: u16 = 4;
