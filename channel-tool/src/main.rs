//! The `channel` program.

fn main() -> std::process::ExitCode {
    channel_tool::program::main()
}
