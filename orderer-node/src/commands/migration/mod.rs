//! The commands for the way from Fabric's orderer and back (docs/migrate-from-fabric.md, docs/return-to-fabric.md).

mod earlier;
pub(crate) mod export;
pub(super) mod obstacles;
pub(crate) mod rehearsal;

pub use self::export::{ExportArgs, export};
pub use self::rehearsal::rehearse;
