//! This release works when it is installed from its packages.
//! That includes taking the place of itself under load.

use std::fs;
use std::path::Path;
use std::process::Command;

use integration::binary::{programs, workspace};
use integration::campaign::{UpgradePlan, upgrade};
use integration::client::LoadPlan;
use integration::network::{alone, temporary_folder};
use integration::ports::free_ports;
use integration::skip::say_skipped;
use packaging::{PROGRAMS, archive, deb, has_dpkg, run, try_out};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nodes_are_upgraded_taken_back_and_raised_under_load_and_nothing_is_lost() {
    let load = LoadPlan { rate_per_s: 10, data_bytes: 100 };
    println!("{}", upgrade(&UpgradePlan { from: None, load, is_patient: true }).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_development_network_runs_from_a_package() {
    let (_alone, folder) = (alone().await, temporary_folder().unwrap());
    let root = folder.path();
    let (bin, manual) = if has_dpkg() {
        run(Command::new("dpkg-deb").arg("--extract").arg(deb(programs().unwrap(), root).unwrap()).arg(root)).unwrap();
        let unit = fs::read_to_string(root.join("lib/systemd/system/orderer.service")).unwrap();
        assert!(unit.contains("\nExecStart=/usr/bin/orderer start\n"), "{unit}");
        assert!(root.join("etc/hyperledger/fabric/orderer.yaml").exists());
        (root.join("usr/bin"), root.join("usr/share/doc/bft-orderer"))
    } else {
        say_skipped("the Debian package needs dpkg-deb; the archive is tried instead");
        let archive = archive(programs().unwrap(), root).unwrap();
        run(Command::new("tar").args(["--strip-components=1", "-xf"]).arg(archive).current_dir(root)).unwrap();
        (root.join("bin"), root.to_owned())
    };
    assert!(["README.md", "docs/upgrading.md", "LICENSE"].iter().all(|page| manual.join(page).exists()));
    PROGRAMS.iter().for_each(|name| assert_names_its_release(&bin, name));
    try_out(&bin, &["--base-port".into(), free_ports(4).unwrap().to_string().into()]).unwrap();
}

fn assert_names_its_release(bin: &Path, name: &str) {
    let said = run(Command::new(bin.join(name)).arg("--version")).unwrap();
    let commit = said.strip_prefix(&format!("{name} {} (", env!("CARGO_PKG_VERSION"))).expect(&said);
    let is_known = workspace().join(".git").exists() && option_env!("ORDERER_COMMIT_SHA").is_none();
    assert!(!is_known || commit.bytes().take_while(u8::is_ascii_hexdigit).count() == 40, "{said}");
}
