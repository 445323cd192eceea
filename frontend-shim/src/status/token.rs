//! The state of the PKCS#11 token that holds the signing key.

use serde::{Deserialize, Serialize};

use crate::identity::token::TokenKey;
use crate::status::StatusReport;

/// The section `token` of the status report. It is absent if the signing key is in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenReport {
    /// The label of the token.
    pub label: String,
    /// Why the token does not sign, if it does not.
    pub failure: Option<String>,
}

impl TokenReport {
    /// The health complaint when calls to the token hang, which only a restart can end.
    pub const HANGS: &str = "calls to the PKCS#11 token have not returned for minutes: restart this process";

    /// Adds the section of this token to a report.
    pub fn add_to(report: &mut StatusReport, token: &TokenKey) {
        let failure = token.failure().map(|error| error.cause.to_string());
        let section = serde_json::to_value(Self { label: token.label().to_owned(), failure });
        report.sections.insert(SECTION.to_owned(), section.unwrap_or_default());
        report.complaints.extend(token.hangs().then(|| Self::HANGS.to_owned()));
    }

    /// Reads the token's section from a status report, if it has one.
    #[must_use]
    pub fn find_in(report: &StatusReport) -> Option<Self> {
        Self::deserialize(report.sections.get(SECTION)?).ok()
    }
}

const SECTION: &str = "token";
