//! The calls that tests make as a Fabric client.

mod calls;
mod chain;
mod key;
mod load;
pub mod serving;

pub use self::calls::{answer, blocks, broadcast};
pub use self::chain::{assert_same, occurrences, one_chain, verified_chain};
pub use self::key::{Key, key_of};
pub use self::load::{Load, LoadPlan, Outcome};
