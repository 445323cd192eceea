//! The old names of renamed public items.

/// The old path of [`crate::request_batch`].
pub mod bundle {
    /// The old name of [`crate::RequestBatchBuilder`].
    #[deprecated(since = "0.2.0", note = "use `RequestBatchBuilder`")]
    pub type BundleBuilder = crate::RequestBatchBuilder;
}
