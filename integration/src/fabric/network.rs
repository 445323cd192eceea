//! What Fabric's programs need to know about a network under test.

use std::path::PathBuf;

use crate::crypto_folder::CryptoFolder;

/// The keys and addresses of a network, and a working folder for Fabric's programs.
#[derive(Clone, Debug)]
pub struct FabricNetwork {
    /// Its keys.
    pub crypto: CryptoFolder,
    /// Where its nodes listen, `host:port`, by id.
    pub orderers: Vec<String>,
    /// Where the programs may write.
    pub folder: PathBuf,
}
