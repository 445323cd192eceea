//! `bench`: repeatable measurements of the ordering service.
//!
//! It starts networks from the programs beside its own, loads each with a `loadgen` process, and stops them. A figure
//! is either processor time per envelope, as the kernel accounts it, or what `loadgen` observed as a client. Every
//! figure records its conditions and the machine. Figures from different conditions are not compared.
//!
//! - [`targets`]: one row per target, beside Fabric's orderer under the same load.
//! - [`lan`]: figures 6.12 and 6.13 of the thesis.
//! - [`scale`]: cost against nodes, channels, receivers and the length of the chain, each with a fitted line.
//! - `pruning`: start, memory, cost and disk of a node with a long chain, before and after it is pruned.
//! - [`compare`]: the regressions between two tables.
//! - `token`: the signing of blocks over a token that answers late.
//! - `library`: an operation of `replicated-service`, beside BFT-SMaRt.

mod args;
pub mod compare;
mod console;
mod html;
pub mod lan;
mod library;
mod load;
mod machine;
mod network;
mod numbers;
mod receivers;
mod restart;
pub mod scale;
mod scenarios;
mod signing;
mod stock;
mod table;
pub mod targets;
mod token;
mod yardsticks;

pub use args::{
    BenchArgs, Command, CompareArgs, LanArgs, LibraryArgs, LibraryClientsArgs, LibraryLoad, LibraryMemberArgs,
    PayloadKind, Place, PointArgs, PruningArgs, ScaleArgs, ScaleCurve, TargetsArgs, TokenArgs,
};
pub use compare::{Comparison, Refusal, compare};
pub use machine::MachineFacts;
pub use numbers::{Line, Spread};
pub use table::{Circumstances, Conditions, Goal, Row, SCHEMA, TargetsTable, Unit};
pub use yardsticks::Yardsticks;

/// Does what is asked for. Gives whether everything is as it should be: no target missed, nothing become worse.
///
/// # Errors
/// It cannot be measured, or not be compared.
pub async fn run(args: &BenchArgs) -> anyhow::Result<bool> {
    match &args.command {
        Command::Targets(args) => targets::run(args).await,
        Command::Lan(args) => lan::run(args).await,
        Command::Scale(args) => scale::run(args).await,
        Command::Pruning(args) => scale::pruning::run(args).await,
        Command::Compare(args) => compare::run(args).await,
        Command::Token(args) => token::run(args).await,
        Command::Library(args) => library::run(args).await,
        Command::LibraryMember(args) => library::ours::serve(args).await,
        Command::LibraryClients(args) => library::ours::load(args).await,
    }
}
