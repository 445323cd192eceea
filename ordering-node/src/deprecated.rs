//! Names of earlier releases. The old module paths are in `orderer-node`.
#![allow(deprecated)]

mod methods;

/// Old names that their own modules export.
pub(crate) mod renamed {
    /// The old name of [`crate::channels::catch_up::TipAnswers`].
    #[deprecated(since = "0.2.0", note = "use `TipAnswers`")]
    pub type Heard = crate::channels::catch_up::TipAnswers;
}
