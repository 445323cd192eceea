//! This release works when it is installed from its packages.
//! That includes taking the place of itself under load.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use integration::binary::{PROGRAMS, programs, workspace};
use integration::campaign::{UpgradePlan, upgrade};
use integration::client::LoadPlan;
use integration::folder::temporary_folder;
use integration::machine::ports::{alone, free_ports};
use integration::process::run;
use integration::skip::say_skipped;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nodes_are_upgraded_taken_back_and_raised_under_load_and_nothing_is_lost() {
    let load = LoadPlan { rate_per_s: 10, data_bytes: 100 };
    println!("{}", upgrade(&UpgradePlan { from: None, load, is_patient: true }).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_development_network_runs_from_the_archive() {
    let (_alone, folder) = (alone().await, temporary_folder().unwrap());
    let root = unpack_archive(&target_folder(folder.path()));
    assert_is_installed(&root.join("bin"), &root);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: packages"]
async fn a_development_network_runs_from_the_debian_package() {
    let cargo_deb = || {
        let mut command = Command::new(env!("CARGO"));
        command.arg("deb").current_dir(workspace());
        command
    };
    if run(cargo_deb().arg("--version")).is_err() || run(Command::new("dpkg-shlibdeps").arg("--version")).is_err() {
        return say_skipped("the Debian package needs cargo-deb and dpkg-dev");
    }
    let (_alone, folder) = (alone().await, temporary_folder().unwrap());
    let target = target_folder(folder.path());
    let [package, root, scripts] = ["orderer.deb", "root", "scripts"].map(|name| folder.path().join(name));
    let options = ["--locked", "--package=orderer-node", "--no-build", "--no-strip", "--fast", "--output"];
    run(cargo_deb().args(options).arg(&package).env("CARGO_TARGET_DIR", &target)).unwrap();
    run(Command::new("dpkg-deb").arg("--extract").args([&package, &root])).unwrap();
    run(Command::new("dpkg-deb").arg("--control").args([&package, &scripts])).unwrap();

    let read = |path: PathBuf| fs::read_to_string(path).unwrap();
    let unit = read(root.join("lib/systemd/system/orderer.service"));
    assert!(unit.contains("\nExecStart=/usr/bin/orderer start\n"), "{unit}");
    assert_eq!(read(root.join("etc/hyperledger/fabric/orderer.yaml")), read(workspace().join("configs/orderer.yaml")));
    assert_eq!(read(scripts.join("conffiles")).trim(), "/etc/hyperledger/fabric/orderer.yaml");
    // `cargo deb` can add commands that start the node.
    for name in ["postinst", "prerm"] {
        assert_eq!(read(scripts.join(name)), read(workspace().join("orderer-node/debian").join(name)));
        assert_eq!(fs::metadata(scripts.join(name)).unwrap().permissions().mode() & 0o777, 0o755, "{name}");
    }
    let manual = root.join("usr/share/doc/bft-orderer");
    let mut diff = Command::new("diff");
    run(diff.args(["-rq", "--exclude=bin", "--exclude=copyright"]).arg(&manual).arg(unpack_archive(&target))).unwrap();
    assert_is_installed(&root.join("usr/bin"), &manual);
}

/// Makes a target folder whose release programs are the programs under test.
fn target_folder(parent: &Path) -> PathBuf {
    let target = parent.join("target");
    fs::create_dir(&target).unwrap();
    symlink(programs().unwrap(), target.join("release")).unwrap();
    target
}

/// Writes the archive of the programs in this target folder, and returns the folder of its content.
fn unpack_archive(target: &Path) -> PathBuf {
    run(Command::new(workspace().join(".ci/package")).arg("archive").env("CARGO_TARGET_DIR", target)).unwrap();
    let name = format!("bft-orderer-{}-linux-{}", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    run(Command::new("tar").arg("-xf").arg(format!("package/{name}.tar.gz")).current_dir(target)).unwrap();
    target.join(name)
}

/// The manual is there, and the programs order envelopes away from any checkout.
fn assert_is_installed(bin: &Path, manual: &Path) {
    assert!(["README.md", "docs/upgrading.md", "LICENSE"].iter().all(|page| manual.join(page).exists()));
    PROGRAMS.iter().for_each(|name| assert_names_its_release(bin, name));
    let (elsewhere, port) = (temporary_folder().unwrap(), free_ports(4).unwrap().to_string());
    let mut dev = Command::new(bin.join("orderer"));
    dev.args(["dev", "--load", "50", "--for", "2", "--base-port", &port]);
    run(dev.env_clear().current_dir(elsewhere.path())).unwrap();
}

fn assert_names_its_release(bin: &Path, name: &str) {
    let said = run(Command::new(bin.join(name)).arg("--version")).unwrap();
    let commit = said.strip_prefix(&format!("{name} {} (", env!("CARGO_PKG_VERSION"))).expect(&said);
    let is_known = workspace().join(".git").exists() && option_env!("ORDERER_COMMIT_SHA").is_none();
    assert!(!is_known || commit.bytes().take_while(u8::is_ascii_hexdigit).count() == 40, "{said}");
}
