//! What every file of the tree keeps to, so that nobody has to say it in a review.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]

mod cycles;
mod dependencies;
mod promises;
mod reference;
mod skipping;
mod targets;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use integration::binary::workspace;

/// Lines of the longest source file; a longer one holds more than one noun.
const FILE_LINES_MAX: usize = 700;

/// Files in the fullest folder of sources.
const FOLDER_FILES_MAX: usize = 20;

/// The folders of the product's crates. Each may depend on earlier ones only.
const PRODUCT: [&str; 14] = [
    "mod-smart",
    "replica-host",
    "library/service-protocol",
    "library/replicated-service",
    "library/steeldb",
    "fabric-proto",
    "fabric-channel",
    "blockcutter",
    "frontend-shim/client",
    "channel-life",
    "block-store",
    "channel-tool",
    "frontend-shim",
    "orderer-node",
];

fn files(ending: &str) -> Vec<PathBuf> {
    let found = files_if_any(ending);
    assert!(!found.is_empty(), "no *{ending} under {}", workspace().display());
    found
}

fn files_if_any(ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    walk(workspace(), ending, &mut found);
    found.sort();
    found
}

fn walk(folder: &Path, ending: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let is_ours = !name.starts_with('.') && !["target", "data", "generated", "node_modules"].contains(&&name[..]);
        if path.is_dir() && is_ours {
            walk(&path, ending, found);
        } else if path.is_file() && name.ends_with(ending) {
            found.push(path);
        }
    }
}

fn complain(what: &str, complaints: &[String]) {
    assert!(complaints.is_empty(), "{what}:\n{}", complaints.join("\n"));
}

#[test]
fn every_source_file_says_what_it_owns_and_holds_one_noun() {
    let mut complaints = Vec::new();
    for path in files(".rs") {
        let text = fs::read_to_string(&path).unwrap();
        if !text.starts_with("//!") {
            complaints.push(format!("{}: does not begin with //!", path.display()));
        }
        if text.lines().count() > FILE_LINES_MAX {
            complaints.push(format!("{}: more than {FILE_LINES_MAX} lines", path.display()));
        }
    }
    complain("source files", &complaints);
}

#[test]
fn nothing_is_left_open() {
    let marks = ["TODO", "FIXME", "XXX"].map(str::to_owned).into_iter();
    let macros = ["todo", "unimplemented", "dbg"].map(|name| format!("{name}!("));
    let marks: Vec<String> = marks.chain(macros).collect();
    let mut complaints = Vec::new();
    for path in files(".rs").into_iter().filter(|path| !path.ends_with("tidy/main.rs")) {
        let text = fs::read_to_string(&path).unwrap();
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(mark) = marks.iter().find(|mark| line.contains(*mark)) {
                complaints.push(format!("{}:{number}: {mark}", path.display()));
            }
        }
    }
    complain("left open", &complaints);
}

#[test]
fn code_that_keeps_data_never_takes_a_failed_look_for_absence() {
    let keepers = [
        "block-store/src",
        "orderer-node/src/channel_table",
        "orderer-node/src/channels",
        "orderer-node/src/commands",
        "orderer-node/src/data_folder",
        "orderer-node/src/groups",
        "orderer-node/src/health",
        "orderer-node/src/ledgers",
        "replica-host/src/replica",
    ];
    let is_keeper = |path: &PathBuf| keepers.iter().any(|folder| path.starts_with(workspace().join(folder)));
    let is_test = |path: &PathBuf| path.ends_with("tests.rs") || path.iter().any(|name| name == "tests");
    let asks =
        |path: &PathBuf| fs::read_to_string(path).unwrap().split("\nmod tests {").next().unwrap().contains(".exists()");
    let asking = files(".rs").into_iter().filter(|path| is_keeper(path) && !is_test(path) && asks(path));
    complain("use disk::presence", &asking.map(|path| path.display().to_string()).collect::<Vec<_>>());
}

/// The workspace forbids it for every program and test, as long as each crate takes its lints from there.
#[test]
fn every_crate_forbids_unsafe_code() {
    let read = |path: &str| fs::read_to_string(workspace().join(path)).unwrap();
    assert!(read("Cargo.toml").contains("unsafe_code = \"forbid\""));
    for member in PRODUCT.into_iter().chain(["integration", "integration/simulator", "integration/skips"]) {
        assert!(read(&format!("{member}/src/lib.rs")).contains("#![forbid(unsafe_code)]"), "{member}");
        assert!(read(&format!("{member}/Cargo.toml")).contains("[lints]\nworkspace = true"), "{member}");
    }
}

/// What is in the tree works on any machine, and its dependencies come from one place.
#[test]
fn nothing_knows_the_machine_it_was_made_on() {
    let mut complaints = Vec::new();
    for path in [".rs", ".md", ".toml", ".proto", ".yaml"].iter().flat_map(|ending| files_if_any(ending)) {
        let text = fs::read_to_string(&path).unwrap();
        let places = ["/home/", "/root/", "/tmp/", "/Users/"];
        for place in places.iter().filter(|place| !path.ends_with("tidy/main.rs") && text.contains(**place)) {
            complaints.push(format!("{}: {place}", path.display()));
        }
    }
    let lock = fs::read_to_string(workspace().join("Cargo.lock")).unwrap();
    let sources = lock.lines().filter(|line| line.starts_with("source = "));
    let strange = sources.filter(|line| *line != "source = \"registry+https://github.com/rust-lang/crates.io-index\"");
    complaints.extend(strange.map(|line| format!("Cargo.lock: {line}")));
    complain("names of machines", &complaints);
}

/// The dependency list is the other half of the promise that `clippy.toml` makes.
#[test]
fn the_pure_crates_depend_on_nothing_that_can_act() {
    for member in [
        "blockcutter",
        "channel-life",
        "fabric-channel",
        "fabric-proto",
        "frontend-shim/client",
        "library/service-protocol",
        "mod-smart",
    ] {
        let folder = workspace().join(member);
        let bans = |folder: &Path| fs::read_to_string(folder.join("clippy.toml")).unwrap_or_default();
        assert!(bans(&folder).contains("std::fs::read"), "{member} has no clippy.toml");
        assert!(bans(&folder) == bans(&workspace().join("mod-smart")), "{member} has other bans than mod-smart");
        let manifest = fs::read_to_string(folder.join("Cargo.toml")).unwrap();
        let dependencies = manifest.split("[dependencies]").nth(1).unwrap().split("\n[").next().unwrap();
        for name in ["tokio", "hyper", "axum", "tonic", "rand", "rayon", "tracing", "socket"] {
            assert!(!dependencies.contains(name), "{member} depends on {name}");
        }
    }
}

/// `cargo package` compiles everything again, so only a release runs it. It refuses or warns without these.
#[test]
fn the_library_and_the_crates_below_it_can_be_published() {
    let read = |path: &str| fs::read_to_string(workspace().join(path)).unwrap();
    let library = "library/replicated-service";
    let below = PRODUCT.into_iter().take_while(|it| *it != library);
    for member in below.clone().chain([library]) {
        let manifest = read(&format!("{member}/Cargo.toml"));
        assert!(manifest.contains("\ndocumentation = ") && !manifest.contains("\npublish"), "{member}");
        assert_eq!(read(&format!("{member}/LICENSE")), read("LICENSE"), "{member}");
    }
    for member in below {
        let dependency = format!("{{ path = \"{member}\", version = \"{}\" }}", env!("CARGO_PKG_VERSION"));
        assert!(read("Cargo.toml").contains(&dependency), "{dependency}");
    }
}

/// So the host knows nothing of Fabric, and neither it nor the block store knows the frontend.
#[test]
fn dependencies_between_crates_point_one_way() {
    let manifests = PRODUCT.map(|member| fs::read_to_string(workspace().join(member).join("Cargo.toml")).unwrap());
    let names = manifests.each_ref().map(|manifest| manifest.split('"').nth(1).unwrap());
    for (at, manifest) in manifests.iter().enumerate() {
        for later in &names[at + 1..] {
            assert!(!manifest.contains(&format!("\n{later}.workspace")), "{} depends on {later}", names[at]);
        }
    }
}

#[test]
fn no_folder_is_crowded() {
    let mut counts: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for path in files(".rs").into_iter().chain(files(".mutant")) {
        *counts.entry(path.parent().unwrap().to_owned()).or_default() += 1;
    }
    let crowded = counts.iter().filter(|(_, count)| **count > FOLDER_FILES_MAX);
    complain(
        "crowded folders",
        &crowded.map(|(path, count)| format!("{}: {count}", path.display())).collect::<Vec<_>>(),
    );
}

/// The crate's folder and the module path of a file under `src`, unless it holds tests.
fn module_of(path: &Path) -> Option<Vec<String>> {
    let relative = path.strip_prefix(workspace()).ok()?.with_extension("");
    let mut parts: Vec<_> = relative.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    let src = parts.iter().position(|part| part == "src")?;
    if parts.iter().any(|part| part.ends_with("tests")) {
        return None;
    }
    let folder = parts[..src].join("/");
    parts.splice(..src, [folder]);
    parts.retain(|part| !["src", "lib", "mod"].contains(&part.as_str()));
    Some(parts)
}

/// The lines of a page outside its blocks of code.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The anchors of a page's headings, as GitHub makes them. It numbers those that repeat.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(text).filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')) {
        let is_kept = |it: &char| it.is_alphanumeric() || ['-', '_'].contains(it);
        let plain: String = heading.trim().to_lowercase().replace(' ', "-").chars().filter(is_kept).collect();
        let numbered = (1..).map(|number| format!("{plain}-{number}"));
        let unused = std::iter::once(plain.clone()).chain(numbered).find(|anchor| !anchors.contains(anchor));
        anchors.extend(unused);
    }
    anchors
}

fn has_anchor(page: &Path, anchor: &str) -> bool {
    anchor.is_empty() || fs::read_to_string(page).is_ok_and(|text| anchors(&text).contains(anchor))
}

/// The targets inside the tree of a page's links and pictures: inline, by reference and in HTML.
fn links(text: &str) -> Vec<&str> {
    let mut targets = Vec::new();
    for line in prose(text) {
        let inline = ["](", "src=\"", "href=\""].into_iter().flat_map(|opening| line.split(opening).skip(1));
        let defined = line.split_once("]: ").filter(|(label, _)| label.starts_with('[') && !label.contains(']'));
        let rests = inline.chain(defined.map(|(_, rest)| rest));
        targets.extend(rests.filter_map(|rest| rest.split([')', '"', ' ']).next()));
    }
    targets.retain(|target| !target.contains(':'));
    targets
}

/// The file that a link on this page leads to, if it exists with the link's anchor.
fn follow(page: &Path, target: &str) -> Option<PathBuf> {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { page.to_owned() } else { page.parent()?.join(file) };
    path.canonicalize().ok().filter(|path| !target.is_empty() && !file.starts_with('/') && has_anchor(path, anchor))
}

/// Everything that the README leads to, over any number of pages.
fn reachable() -> BTreeSet<PathBuf> {
    let mut reached = BTreeSet::new();
    let mut next = vec![workspace().join("README.md").canonicalize().unwrap()];
    while let Some(path) = next.pop() {
        if reached.insert(path.clone()) && is_page(&path) {
            let text = fs::read_to_string(&path).unwrap();
            next.extend(links(&text).into_iter().filter_map(|target| follow(&path, target)));
        }
    }
    reached
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// All pages, with those in folders of test data that other pages link to.
fn pages() -> BTreeSet<PathBuf> {
    let found = files(".md").into_iter().map(|path| path.canonicalize().unwrap());
    found.chain(reachable().into_iter().filter(|path| is_page(path))).collect()
}

#[test]
fn links_and_anchors_are_read_as_github_reads_them() {
    let page = "# One, `two`\n```sh\n# comment [a](code.md)\n```\n## One two\n#hash\n\
                [b](b.md#x \"title\") ![c](c.svg) [d](https://d.example) <img src=\"e.svg\">\n[f]: f.md\n";
    assert_eq!(Vec::from_iter(anchors(page)), ["one-two", "one-two-1"]);
    assert_eq!(links(page), ["b.md#x", "c.svg", "e.svg", "f.md"]);

    let page = workspace().join("CONTRIBUTING.md");
    for sound in ["#contributing", "docs/../CONTRIBUTING.md#contributing", "docs/pictures/envelope.svg", "configs"] {
        assert!(follow(&page, sound).is_some(), "{sound}");
    }
    for broken in ["", "#absent", "README.md#absent", "docs/absent.md", "docs/pictures/absent.svg", "configs#x", "/"] {
        assert_eq!(follow(&page, broken), None, "{broken}");
    }
}

#[test]
fn links_between_documents_lead_somewhere() {
    let mut complaints = Vec::new();
    for path in pages() {
        let text = fs::read_to_string(&path).unwrap();
        let broken = links(&text).into_iter().filter(|target| follow(&path, target).is_none());
        complaints.extend(broken.map(|target| format!("{}: {target}", path.display())));
    }
    complain("broken links", &complaints);
}

#[test]
fn the_readme_leads_to_every_page_and_picture_of_the_manual() {
    let (reached, mut manual) = (reachable(), Vec::new());
    walk(&workspace().join("docs").canonicalize().unwrap(), "", &mut manual);
    let lost = manual.iter().filter(|path| !reached.contains(*path));
    complain("no link leads to", &lost.map(|path| path.display().to_string()).collect::<Vec<_>>());
}

/// In comments, messages and configuration files. A citation may have more or fewer folders at its front than the page.
#[test]
fn the_code_cites_pages_and_headings_that_exist() {
    let (root, pages, mut complaints) = (workspace().canonicalize().unwrap(), pages(), Vec::new());
    let endings = [".rs", ".toml", ".yaml", ".yml", ".json", ".mutant", ".service", "Containerfile"];
    for path in endings.into_iter().flat_map(files_if_any).filter(|path| !path.ends_with("tidy/main.rs")) {
        let text = fs::read_to_string(&path).unwrap();
        for word in text.split(|it: char| !it.is_alphanumeric() && !"-_/.#".contains(it)) {
            let word = word.trim_matches(['.', '/']);
            let (name, anchor) = word.split_once('#').unwrap_or((word, ""));
            let name = Path::new(name);
            let is_named = |page: &&PathBuf| page.ends_with(name) || name.ends_with(page.strip_prefix(&root).unwrap());
            if is_page(name) && !pages.iter().filter(is_named).any(|page| has_anchor(page, anchor)) {
                complaints.push(format!("{}: {word}", path.display()));
            }
        }
    }
    complain("citations of pages or headings that do not exist", &complaints);
}

/// A page may shorten a path at its front, as long as some file ends so.
#[test]
fn documents_name_source_files_that_exist() {
    let (sources, mut complaints) = (files(".rs"), Vec::new());
    for path in files(".md").into_iter().filter(|path| !path.ends_with("CHANGELOG.md")) {
        let text = fs::read_to_string(&path).unwrap();
        for name in text.split('`').filter(|code| code.ends_with(".rs") && !code.contains([' ', '*', '\n'])) {
            if !sources.iter().any(|source| source.ends_with(name)) {
                complaints.push(format!("{}: {name}", path.display()));
            }
        }
    }
    complain("files that do not exist", &complaints);
}

/// The README's table of figures has the columns: what, figure, name of the benchmark.
#[test]
fn the_figures_of_the_readme_are_those_of_the_benchmarks() {
    fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
        text.lines().filter_map(|line| line.strip_prefix('|')).map(|row| row.split('|').map(str::trim).collect())
    }
    let [readme, benchmarks] =
        ["README.md", "docs/benchmarks.md"].map(|page| fs::read_to_string(workspace().join(page)).unwrap());
    let section = readme.split("\n## ").find(|section| section.starts_with("Performance\n")).unwrap();
    let headlines: Vec<_> = rows(section).skip(2).collect();
    assert!(!headlines.is_empty());
    for headline in headlines {
        let (figure, name) = (headline[1], headline[2]);
        let row = rows(&benchmarks).find(|row| row.contains(&name)).unwrap_or_else(|| panic!("no benchmark {name}"));
        assert!(row.iter().any(|cell| cell.split(' ').next() == Some(figure)), "{name} is not {figure}: {row:?}");
    }
}
