//! The processors that releases are built for.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, bail};

/// A kind of processor, by its names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Architecture {
    /// In Rust's targets.
    pub(crate) rust: &'static str,
    /// In Debian and in OCI images.
    pub(crate) debian: &'static str,
}

impl Architecture {
    /// That of the programs in this folder, whichever machine has built them.
    pub(crate) fn of(programs: &Path) -> anyhow::Result<Self> {
        let (file, mut header) = (programs.join("orderer"), [0; 20]);
        File::open(&file)
            .and_then(|mut it| it.read_exact(&mut header))
            .with_context(|| format!("cannot read {}", file.display()))?;
        // The field `e_machine`; see elf(5).
        Ok(match header {
            [0x7f, b'E', b'L', b'F', .., 62, 0] => Self { rust: "x86_64", debian: "amd64" },
            [0x7f, b'E', b'L', b'F', .., 183, 0] => Self { rust: "aarch64", debian: "arm64" },
            _ => bail!("{} is no program for Linux on x86-64 or arm64", file.display()),
        })
    }
}
