//! Settings, certificates and keys as text, in which the smallest element is repeated.

use replica_host::files::{credentials, yaml};
use serde::de::IgnoredAny;

use crate::outcome::Outcome;
use crate::target::Seed;

pub fn yaml(input: &[u8]) -> Outcome {
    yaml::read(&String::from_utf8_lossy(input)).map(|_| "settings").into()
}

pub fn yaml_texts() -> Vec<Seed> {
    let aliases = |name: &str| format!("*{name},").repeat(200);
    let long = "x".repeat(500);
    let nested: String = (0..30).map(|at| format!("&a{at} [")).collect();
    vec![
        Seed::new("sample", &include_bytes!("../../../../configs/orderer.yaml")[..]),
        filled("list", "", "- a\n", ""),
        filled("bracketed-list", "a: [", "a,", "]"),
        filled("bracketed-list-as-a-key", "[", "a,", "]"),
        filled("bracketed-list-in-a-list", "a: [[", "a,", "]]"),
        filled("sections-of-one-key", "a: [", "{a},", "]"),
        filled("pairs", "[", "a: ,", "]"),
        Seed::case("pairs-admitted", format!("[{}]", "a: ,".repeat(8_000))),
        filled("empty-keys", "", "? \n", ""),
        filled("dashes", "", "- ", ""),
        filled("brackets", "", "[", ""),
        filled("tags", "[", "! ", "]"),
        filled("aliases", &format!("a: &a {long}\nb:\n"), "- *a\n", ""),
        Seed::case("nested-aliases", format!("a: &a {long}\nb: &b [{}]\nc: &c [{}]", aliases("a"), aliases("b"))),
        Seed::case("nested-anchors", format!("a: &a {long}\nb: {nested}{}{}", aliases("a").repeat(15), "]".repeat(30))),
    ]
}

pub fn toml(input: &[u8]) -> Outcome {
    replica_host::files::toml::read::<IgnoredAny>(&String::from_utf8_lossy(input)).map(|_| "settings").into()
}

pub fn toml_texts() -> Vec<Seed> {
    let dotted = (0..500).map(|at| format!("{at}{} = 1\n", ".a".repeat(64)));
    let channel =
        "[[channels]]\n# A channel.\ngenesis_block = \"../blocks/channel.block\"\nnodes = [\"a.example.com:1\"]\n";
    vec![
        Seed::new("a-thousand-channels", channel.repeat(1000)),
        filled("list", "a = [", "1,", "]"),
        filled("lists", "a = [", "[1],", "]"),
        filled("tables-of-one-key", "a = [", "{a=1},", "]"),
        filled("tables", "", "[[a]]\na=1\n", ""),
        filled("lines", "", "\n", ""),
        filled("comments", "", "#\n", ""),
        filled("mistakes", "", "=", ""),
        Seed::case("dotted-keys", dotted.clone().collect::<String>()),
        Seed::case("dotted-keys-admitted", dotted.take(160).collect::<String>()),
        Seed::case("list-admitted", format!("a = [{}]", "1,".repeat(48_000))),
    ]
}

pub fn pem(input: &[u8]) -> Outcome {
    let certificates = Outcome::from(credentials::certificates_for_fabric(input).map(|_| "certificates"));
    certificates.and(&credentials::private_keys(input).map(|_| "keys").into())
}

pub fn pem_texts() -> Vec<Seed> {
    vec![
        Seed::new("certificate", super::certificates::plain_member()),
        filled("beginnings", "", "-----BEGIN ", ""),
        filled("blocks", "", "-----BEGIN CERTIFICATE-----MAA=-----END CERTIFICATE-----", ""),
        filled("lines", "-----BEGIN CERTIFICATE-----", "\n", "-----END CERTIFICATE-----"),
        filled("empty-sequences", "", "0\0", ""),
    ]
}

fn filled(name: &str, front: &str, part: &str, back: &str) -> Seed {
    Seed::case(name, [front, &part.repeat(TEXT_BYTES / part.len()), back].concat())
}

/// Below the longest YAML that is read.
const TEXT_BYTES: usize = 600 << 10;
