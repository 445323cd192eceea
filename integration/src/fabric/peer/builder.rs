//! A peer's builder for chaincodes that run as services.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Writes the programs of an external builder, as `bin` below this folder. There is nothing to build: where the
/// chaincode listens is handed on from the package to the peer.
pub(super) fn write_builder(folder: &Path) -> io::Result<()> {
    let folder = folder.join("bin");
    fs::create_dir_all(&folder)?;
    let programs = [
        ("detect", "grep -q '\"ccaas\"' \"$2/metadata.json\""),
        ("build", "cp \"$1/connection.json\" \"$3/\""),
        ("release", "mkdir -p \"$2/chaincode/server\" && cp \"$1/connection.json\" \"$2/chaincode/server/\""),
    ];
    for (name, commands) in programs {
        let path = folder.join(name);
        fs::write(&path, format!("#!/bin/sh\n{commands}\n"))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}
