//! The state of the PKCS#11 token that holds the signing key.

use frontend_shim::identity::token::TokenKey;
use frontend_shim::process::status::StatusReport;
use serde::{Deserialize, Serialize};

use super::node_report::section;

/// The section `token`. A node whose key is in a file has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenReport {
    pub(crate) label: String,
    /// Why it does not sign.
    pub(crate) failure: Option<String>,
}

impl TokenReport {
    pub(super) fn add_to(report: &mut StatusReport, token: &TokenKey) {
        let failure = token.failure().map(|error| error.cause.to_string());
        section(&mut report.sections, SECTION, &Self { label: token.label().to_owned(), failure });
    }

    pub(crate) fn find_in(report: &StatusReport) -> Option<Self> {
        Self::deserialize(report.sections.get(SECTION)?).ok()
    }
}

const SECTION: &str = "token";
