//! An OCI image, made without a container engine: `mmdebstrap` unpacks Debian's packages, and `umoci` writes the layout.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::architecture::Architecture;
use crate::{NAME, PROGRAMS, VERSION, copy, open_to_all, run, tree};

/// Can images be made on this machine?
#[must_use]
pub fn has_image_tools() -> bool {
    ["mmdebstrap", "umoci"].iter().all(|tool| run(Command::new(tool).arg("--version")).is_ok())
}

/// Writes an OCI archive with the programs of one folder into another. Gives its path. It downloads Debian's packages.
///
/// # Errors
/// A file cannot be copied, or a tool fails.
pub fn image(programs: &Path, out: &Path) -> anyhow::Result<PathBuf> {
    let (architecture, stage) = (Architecture::of(programs)?, tempfile::tempdir()?);
    let [base, ours, data, layout] = ["base", "ours", "data", "layout"].map(|name| stage.path().join(name));
    debian(architecture, &base)?;
    PROGRAMS.iter().try_for_each(|name| copy(&programs.join(name), &ours.join("usr/local/bin").join(name)))?;
    copy(&tree().join("configs/orderer.yaml"), &ours.join("etc/hyperledger/fabric/orderer.yaml"))?;
    copy(&tree().join("LICENSE"), &ours.join("usr/share/doc").join(NAME).join("LICENSE"))?;
    fs::write(ours.join("etc/passwd"), "root:x:0:0::/root:/bin/sh\norderer:x:7051:7051::/var/hyperledger:/bin/sh\n")?;
    fs::write(ours.join("etc/group"), "root:x:0:\norderer:x:7051:\n")?;
    // Compose files of Fabric's samples begin there.
    fs::create_dir(ours.join("root"))?;
    open_to_all(&ours)?;
    // Start scripts write beside the keys that they mount in the first.
    ["orderer", "production/orderer"]
        .iter()
        .try_for_each(|it| fs::create_dir_all(data.join("var/hyperledger").join(it)))?;
    // For platforms that choose the user and keep the group.
    run(Command::new("chmod").args(["-R", "0775"]).arg(&data))?;

    let image = format!("--image={}:{VERSION}", layout.display());
    run(Command::new("umoci").args(["init", "--layout"]).arg(&layout))?;
    run(Command::new("umoci").args(["new", &image]))?;
    for (root, owner, content) in [(&base, "0", "."), (&ours, "0", "."), (&data, "7051", "./var/hyperledger")] {
        let layer = root.with_extension("tar");
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "--numeric-owner", "--owner", owner, "--group", owner, "-cf"]).arg(&layer);
        run(tar.arg("-C").arg(root).arg(content))?;
        run(Command::new("umoci").args(["raw", "add-layer", &image]).arg(layer))?;
    }
    run(Command::new("umoci")
        .args(["config", &image, "--os=linux", "--architecture", architecture.debian])
        .args(CONFIG))?;
    run(Command::new("umoci").args(["gc", "--layout"]).arg(&layout))?;
    let file = out.join(format!("{NAME}-{VERSION}-linux-{}.oci.tar", architecture.debian));
    open_to_all(&layout)?;
    run(Command::new("tar").args(["--owner=0", "--group=0", "-cf"]).arg(&file).arg("-C").arg(&layout).arg("."))?;
    Ok(file)
}

/// No script of a package runs, so neither root nor an emulator is needed.
fn debian(architecture: Architecture, root: &Path) -> anyhow::Result<()> {
    let mut unpack = Command::new("mmdebstrap");
    unpack.args(["--quiet", "--variant=extract", "--mode=chrootless", "--architectures", architecture.debian]);
    run(unpack.args(["--include", PACKAGES, SUITE]).arg(root))?;
    // These tell of the machine that builds, or are the engine's to provide.
    run(Command::new("rm")
        .arg("-rf")
        .args(["dev", "etc/apt", "etc/hostname", "etc/resolv.conf", "var/cache", "var/log"])
        .current_dir(root))?;
    let mut authorities = Vec::new();
    for file in fs::read_dir(root.join("usr/share/ca-certificates/mozilla"))? {
        authorities.push(fs::read_to_string(file?.path())?);
    }
    authorities.sort();
    Ok(fs::write(root.join("etc/ssl/certs/ca-certificates.crt"), authorities.concat())?)
}

/// Its C library must be at least as new as that of the machine that builds the programs.
const SUITE: &str = "bookworm";

/// A shell with what start scripts and `kubectl cp` use, what the libraries of HSMs need, and the authorities for traces.
const PACKAGES: &str = "dash,coreutils,tar,libgcc-s1,libstdc++6,ca-certificates";

/// The places, variables and ports of Fabric's own image, as in configs/Containerfile.
const CONFIG: [&str; 12] = [
    "--config.user=7051:7051",
    "--config.env=PATH=/usr/local/bin:/usr/bin:/bin",
    "--config.env=FABRIC_CFG_PATH=/etc/hyperledger/fabric",
    "--config.volume=/etc/hyperledger/fabric",
    "--config.volume=/var/hyperledger",
    "--config.exposedports=7050/tcp",
    "--config.exposedports=8443/tcp",
    "--config.exposedports=9443/tcp",
    "--config.cmd=orderer",
    "--config.cmd=start",
    "--config.label=org.opencontainers.image.title=orderer",
    "--config.label=org.opencontainers.image.licenses=Apache-2.0",
];
