//! The `frontend-shim` program. Its code is in the library, because the installer contains it too.

use mimalloc::MiMalloc;

/// Keeps memory use flat in a process that runs for months.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> std::process::ExitCode {
    orderer_node::programs::frontend_shim::main()
}
