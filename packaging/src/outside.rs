//! Runs the examples of `replicated-service` as a user would: in an empty project that names the crate by a git URL.
//!
//! The project has neither our `Cargo.lock` nor the features that other crates of the workspace turn on.

use std::fs;
use std::process::{Child, Command};

use anyhow::ensure;

use crate::{cargo, git, run, tree};

/// Takes the last commit, and leaves nothing behind.
pub(crate) fn try_examples() -> anyhow::Result<()> {
    let (folder, commit) = (tempfile::tempdir()?, git(&["rev-parse", "HEAD"])?);
    let (project, source) = (folder.path(), format!("git = \"file://{}\", rev = \"{commit}\"", tree().display()));
    fs::write(project.join("Cargo.toml"), format!("{MANIFEST}replicated-service = {{ {source} }}\n"))?;
    fs::create_dir_all(project.join("src/bin"))?;
    for name in ["counter.rs", "map.rs"] {
        let text = git(&["show", &format!("{commit}:library/replicated-service/examples/{name}")])?;
        fs::write(project.join("src/bin").join(name), text)?;
    }
    run(cargo(&project.join("target"), "build").current_dir(project))?;

    let programs = project.join("target/debug");
    println!("counter: {}", run(&mut Command::new(programs.join("counter")))?);
    let map = |arguments: &str| {
        let mut command = Command::new(programs.join("map"));
        command.arg(project.join("group")).args(arguments.split(' '));
        command
    };
    let expect = |arguments: &str, expected: &str| {
        let said = run(&mut map(arguments))?;
        println!("map {arguments}: {said}");
        ensure!(said == expected, "`map {arguments}` should have said {expected}");
        Ok(())
    };
    expect("init", "4 members")?;
    let mut members =
        (1..=4).map(|id| map(&format!("serve {id}")).spawn().map(Member)).collect::<Result<Vec<_>, _>>()?;
    expect("put colour red", "null")?;
    drop(members.remove(0));
    println!("map: member 1 is killed");
    expect("get colour", "\"red\"")?;
    expect("put colour blue", "\"red\"")
}

/// It is killed when this is dropped.
struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

const MANIFEST: &str = r#"[package]
name = "outside"
edition = "2024"

[dependencies]
serde = { version = "1", features = ["derive"] }
serde_json = "1"
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
"#;
