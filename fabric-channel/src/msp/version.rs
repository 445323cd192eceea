//! The versions of MSP behaviour that channel capabilities select.

/// Levels of MSP behaviour, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MspVersion {
    /// Without channel capabilities.
    V1_0,
    /// From channel capability V1_1.
    V1_1,
    /// From channel capability V1_3.
    V1_3,
    /// From channel capability V1_4_3 or V2_0.
    V1_4_3,
    /// From channel capability V3_0.
    V3_0,
}
