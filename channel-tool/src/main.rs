//! The `channel` program. Its code is in the library, because the installer contains it too.

fn main() -> std::process::ExitCode {
    channel_tool::program::main()
}
