//! The state of the PKCS#11 token that holds the signing key.

use serde::{Deserialize, Serialize};

use crate::identity::token::TokenKey;
use crate::status::report::StatusReport;

/// The section `token` of the status report. It is absent if the signing key is in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenReport {
    /// The label of the token.
    pub label: String,
    /// Why the token does not sign, if it does not.
    pub failure: Option<String>,
    /// Whether calls to the token have hung for so long that only a restart helps. The JSON report has no such field,
    /// and lists [`Self::HANGS`] among its complaints instead.
    #[serde(skip)]
    pub hangs: bool,
}

impl TokenReport {
    /// The health complaint when calls to the token hang, which only a restart can end.
    pub const HANGS: &str = "calls to the PKCS#11 token have not returned for minutes: restart this process";

    #[must_use]
    pub fn of(token: &TokenKey) -> Self {
        let failure = token.failure().map(|error| error.cause.to_string());
        Self { label: token.label().to_owned(), failure, hangs: token.hangs() }
    }

    /// Adds the section of this token to a report, and the complaint if the token hangs.
    pub fn add_to(&self, report: &mut StatusReport) {
        report.sections.insert(SECTION.to_owned(), serde_json::json!(self));
        report.complaints.extend(self.hangs.then(|| Self::HANGS.to_owned()));
    }

    /// Reads the token's section from a status report, if it has one.
    #[must_use]
    pub fn find_in(report: &StatusReport) -> Option<Self> {
        Self::deserialize(report.sections.get(SECTION)?).ok()
    }
}

const SECTION: &str = "token";
