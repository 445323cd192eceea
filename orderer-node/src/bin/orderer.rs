//! The `orderer` program.

use mimalloc::MiMalloc;

/// The allocator is mimalloc, because it keeps memory use flat in a process that runs for months.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> std::process::ExitCode {
    orderer_node::cli::orderer::main()
}
