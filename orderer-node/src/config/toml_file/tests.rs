//! The keys that the readers of `node.toml` and `frontend.toml` know, for the reference of settings.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::Written;
use crate::standalone::config::Settings;

pub(in crate::config) fn keys_of_a_node() -> BTreeSet<String> {
    let refusal = |text: &str| toml::from_str::<Written>(text).unwrap_err().to_string();
    keys_in("", "", &refusal).unwrap()
}

pub(in crate::config) fn keys_of_a_frontend() -> BTreeSet<String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("frontend.toml");
    let refusal = |text: &str| {
        std::fs::write(&file, text).unwrap();
        Settings::load(&file).map(drop).unwrap_err().to_string()
    };
    keys_in("", "", &refusal).unwrap()
}

/// All keys in the section that `headers` open, or `None` if they open no section. `prefix` is its dotted name.
///
/// A reader that refuses an unknown key lists the keys that it expects, so no second list has to be kept.
fn keys_in(headers: &str, prefix: &str, refusal: &dyn Fn(&str) -> String) -> Option<BTreeSet<String>> {
    let message = refusal(&format!("{headers}no_such_key = 0\n"));
    let (_, expected) = message.split_once("unknown field `no_such_key`").or(message.split_once("key `no_such_key`"))?;
    let mut keys = BTreeSet::new();
    for name in expected.split('`').skip(1).step_by(2) {
        let key = format!("{prefix}{name}");
        let forms = [format!("{headers}[{key}]\n"), format!("{headers}[[{key}]]\n")];
        let inner = forms.iter().find_map(|headers| keys_in(headers, &format!("{key}."), refusal));
        keys.extend(inner.unwrap_or_else(|| BTreeSet::from([key])));
    }
    Some(keys)
}
