//! Corners of Go's parsers that are easy to get wrong, checked against verdicts of Fabric's MSP on generated cases.

use std::sync::LazyLock;

use serde_json::Value;

use super::mutated_identities::check_case;
use super::mutations::{packed, text};

#[test]
fn a_changed_authority_is_read_as_by_peers() {
    agree("authority");
}

#[test]
fn what_follows_the_key_is_read_again_when_a_certificate_is_sanitised() {
    agree("certificate-tail");
}

#[test]
fn a_misspelled_ed25519_key_vouches_for_nobody() {
    agree("ed25519");
}

#[test]
fn a_changed_revocation_list_is_read_as_by_peers() {
    agree("list");
}

#[test]
fn the_first_authority_key_identifier_of_a_list_decides() {
    agree("list-authority");
}

#[test]
fn a_negative_serial_number_revokes_nobody() {
    agree("list-serial");
}

#[test]
fn a_list_revokes_if_its_signature_is_good_under_any_hash() {
    agree("list-signature");
}

#[test]
fn what_stands_for_the_extensions_of_a_list_is_read_as_by_peers() {
    agree("list-tail");
}

#[test]
fn a_wildcard_in_a_mailbox_is_excluded_with_its_siblings() {
    agree("mail");
}

#[test]
fn an_authority_that_is_in_the_chain_already_counts_as_a_check() {
    agree("many");
}

#[test]
fn an_address_is_in_a_network_only_if_peers_find_it_there() {
    agree("networks");
}

#[test]
fn constraints_of_any_kind_demand_alternative_names_of_a_host() {
    agree("other-constraints");
}

#[test]
fn parameters_of_pss_are_read_by_the_older_parser() {
    agree("pss");
}

#[test]
fn what_follows_the_exponent_of_an_rsa_key_hides_no_chain() {
    agree("rsa-key");
}

#[test]
fn nothing_follows_the_integers_of_a_signature_under_p224() {
    agree("signature-form");
}

#[test]
fn a_certificate_that_peers_judge_by_their_clocks_is_refused() {
    agree("times");
}

#[test]
fn hosts_and_zones_of_uris_are_read_as_by_peers() {
    agree("uri");
}

#[test]
fn a_uri_under_constraints_needs_a_domain() {
    agree("uri-constraints");
}

fn agree(family: &str) {
    let cases: Vec<_> = CASES.iter().filter(|case| text(case, "family") == family).collect();
    assert!(!cases.is_empty());
    for case in cases {
        check_case(case).unwrap_or_else(|difference| panic!("{}: {difference}", case["name"]));
    }
}

static CASES: LazyLock<Vec<Value>> =
    LazyLock::new(|| packed("edges").iter().map(|(_, line)| serde_json::from_str(line).unwrap()).collect());
