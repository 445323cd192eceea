//! Fault campaigns on four real nodes, checked from a client's view.
//!
//! Nodes are killed, stopped, wiped or starved, or one is malicious. Each campaign is one function with a plan: the
//! tests run most with a small plan, the `campaign` program with a large one, and both print their measurements. At the
//! end of every campaign all correct nodes must have one chain of verified blocks. It must hold every acknowledged
//! envelope, none twice, and every block that a client received.

mod absent;
mod args;
mod audit;
mod conduct;
mod faulty_member;
mod figures;
mod full_disk;
mod group;
mod hand_over;
mod killings;
mod leader;
mod pruning;
mod quiet;
mod trace;
mod upgrade;
mod watch;
mod wiped;

pub use absent::{AbsentPlan, absent};
pub use args::CampaignArgs;
pub(crate) use audit::Audit;
pub use figures::Figures;
pub use full_disk::{FullDiskPlan, full_disk};
pub use hand_over::{HandOverPlan, hand_over};
pub use killings::{KillingsPlan, killings};
pub use leader::{LeaderFault, LeaderPlan, leader};
pub use pruning::{PruningPlan, pruning};
pub use quiet::{QuietPlan, quiet};
pub use upgrade::{UpgradePlan, upgrade};
pub(crate) use watch::Watch;
pub use wiped::{WipedPlan, wiped};
