//! The status of a node or a standalone frontend.
//!
//! Inside the process the status is one typed [`NodeReport`], from which readiness and metrics follow. It becomes JSON
//! only for the status socket and the status page (module `sections`). The command `status` prints that JSON as
//! [`text`].

mod collector;
mod damage;
mod frontends;
mod journal;
mod levels;
mod node_report;
mod ordering;
mod round_trips;
pub(crate) mod sections;
mod service;
pub(crate) mod socket;
mod text;
pub(crate) mod warnings;

pub(crate) use self::collector::NodeStatus;
pub use self::damage::DiskDamage;
pub use self::frontends::FrontendHistory;
pub use self::journal::JournalReport;
pub use self::levels::LevelReport;
pub use self::node_report::{GroupReport, LeftOverReport, NodeReport, PrunedReport};
pub(crate) use self::ordering::short;
pub use self::ordering::{MemberReport, MisbehaviourReport, OrderingReport, RegencyChangeReport};
pub use self::round_trips::RoundTripReport;
pub use self::sections::{CertificateEnd, Component};
pub use self::service::{PeerAheadReport, ServiceReport, ServiceState};
pub(crate) use self::text::levels_text;
pub use self::text::text;
pub use crate::health::omissions::Omission;
pub use crate::health::renewal::WatchedCertificate;
pub use crate::warning::{Subject, Warning};
