//! Text for administrators that describes the parts of a configuration.

mod certificates;
pub mod output;
mod policy;
mod tree;
mod value;

pub use replica_host::log::printable::{in_json, in_one_line};

pub use self::certificates::{expiry, fingerprint, identity, name};
pub use self::output::{Report, line};
pub use self::policy::policy_entry;
pub use self::tree::{describe_config, describe_group};
pub use self::value::{Lines, value_lines};
