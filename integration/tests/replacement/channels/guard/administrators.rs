//! Definitions of an MSP under which no administrator can exist.

use bytes::Bytes;
use channel_life::guard::{self, Authors, Known};
use fabric_channel::config_transaction::EnvelopeSigner as _;
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck};
use fabric_proto::Envelope;
use fabric_proto::common::{Capabilities, Capability};
use fabric_proto::msp::msp_role::MspRoleType::Admin;
use fabric_proto::msp::{FabricMspConfig, FabricOuIdentifier};
use integration::material::ORDERER_MSP_ID;
use mod_smart::settings::GroupSettings;
use prost::Message as _;
use rcgen::BasicConstraints;

use super::authorities::Authority;
use super::edits::{add_organization, edit_msp, group, node_ous, out_of, set_policy};
use super::model::{Kind, Model, SECOND};

#[test]
fn an_intermediate_below_the_root_that_the_admin_ou_names_is_refused_and_one_in_force_is_warned_of() {
    let (mut model, intermediate) = with_second();
    let spoiled = edited(&model, |msp| msp.intermediate_certs = vec![intermediate.pem.clone()]);
    assert!(is_refused(&model, &spoiled));
    assert_eq!(blockcutter::update_rule::check(&model.config, &spoiled), Ok(()));
    let known = Known { signers: &model.all_signers(), settings: &GroupSettings::default() };
    assert!(guard::warnings(&spoiled, known).concat().contains(NONE));
    model.config = spoiled;
    assert!(!is_refused(&model, &model.config));
}

#[test]
fn an_application_organisation_keeps_its_administrators_too() {
    let (mut model, intermediate) = with_second();
    model.config = model.edited(|tree| {
        let mut organization = group(tree, &["Orderer"]).groups.remove(SECOND).unwrap();
        organization.values.remove("Endpoints");
        group(tree, &["Application"]).groups.insert(SECOND.to_owned(), organization);
    });
    let spoiled = model.edited(|tree| {
        edit_msp(group(tree, &["Application", SECOND]), |msp| msp.intermediate_certs = vec![intermediate.pem.clone()]);
    });
    assert!(is_refused(&model, &spoiled));
}

#[test]
fn an_intermediate_passes_if_it_can_issue_an_administrator_or_one_is_listed() {
    let (model, intermediate) = with_second();
    for certifier in [Bytes::new(), intermediate.pem.clone()] {
        let next = edited(&model, |msp| {
            msp.intermediate_certs = vec![intermediate.pem.clone()];
            msp.fabric_node_ous = Some(node_ous("orderer", &certifier));
        });
        assert!(!is_refused(&model, &next));
    }
    // Its OU makes it invalid, but Fabric does not validate a listed administrator.
    let listed = intermediate.enrol("admin").pem;
    let next =
        edited(&model, |msp| (msp.intermediate_certs, msp.admins) = (vec![intermediate.pem.clone()], vec![listed]));
    assert!(!is_refused(&model, &next));
}

#[test]
fn an_intermediate_beyond_the_path_length_of_its_root_issues_no_administrator() {
    let (model, _) = with_second();
    for (length, refused) in [(0, true), (1, false)] {
        let root = Authority::constrained(SECOND, "limited", None, BasicConstraints::Constrained(length));
        let intermediate = Authority::new(SECOND, "below", Some(&root));
        let next = edited(&model, |msp| {
            (msp.root_certs, msp.intermediate_certs) = (vec![root.pem.clone()], vec![intermediate.pem.clone()]);
            msp.fabric_node_ous = Some(node_ous("orderer", &Bytes::new()));
        });
        assert_eq!(is_refused(&model, &next), refused, "{length}");
    }
}

#[test]
fn the_units_that_an_msp_demands_must_leave_room_for_an_administrator() {
    let (model, _) = with_second();
    let (own, other) = (&model.authorities[3].pem, &model.authorities[1].pem);
    for (name, certifier, refused) in
        [("admin", own, false), ("sales", own, false), ("peer", own, true), ("admin", other, true)]
    {
        let unit = FabricOuIdentifier { certificate: certifier.clone(), organizational_unit_identifier: name.into() };
        let next = edited(&model, |msp| {
            msp.root_certs.push(other.clone());
            msp.organizational_unit_identifiers = vec![unit];
        });
        assert_eq!(is_refused(&model, &next), refused, "{name}");
    }
}

#[test]
fn an_msp_that_another_organisation_can_repair_loses_its_administrators_with_a_warning() {
    let (model, intermediate) = with_second();
    let next = model.edited(|tree| {
        let organization = group(tree, &["Orderer", SECOND]);
        edit_msp(organization, |msp| msp.intermediate_certs = vec![intermediate.pem.clone()]);
        set_policy(organization, "Admins", out_of(1, &[(ORDERER_MSP_ID, Admin)]));
    });
    assert!(model.judge(&next, &model.all_signers()).unwrap().concat().contains(NONE));
}

#[test]
fn signers_whom_their_update_invalidates_are_told_why() {
    let (model, intermediate) = with_second();
    let update = model.update(&model.config, |tree| {
        edit_msp(group(tree, &["Orderer", SECOND]), |msp| {
            msp.intermediate_certs = vec![intermediate.pem.clone()];
            msp.fabric_node_ous = Some(node_ous("orderer", &Bytes::new()));
        });
    });
    let update = update.unwrap();
    let envelope = Envelope::decode(update.envelope).unwrap();
    let change = ConfigChange::evaluate(model.config.bundle(), &envelope, ExpiryCheck::Skip).unwrap();
    let signers = [model.administrators[3].creator().to_vec()];
    let authors = Authors { signers: &signers, changed: change.proposed().changed(), orderer: None, now_unix_s: 0 };
    let said = guard::of_authors(&model.config, &update.next, authors).concat();
    assert!(said.contains("its issuer also issues certificate authorities"), "{said}");
}

#[test]
fn an_msp_of_an_old_version_that_lists_no_administrator_has_no_lasting_warning() {
    let model = Model::new(Kind::Raft);
    let old = model.edited(|tree| {
        let capabilities = Capabilities { capabilities: [("V1_4_2".to_owned(), Capability {})].into() };
        let channel = group(tree, &[]);
        channel.values.get_mut("Capabilities").unwrap().value = capabilities.encode_to_vec().into();
        for organization in channel.groups.values_mut().flat_map(|it| it.groups.values_mut()) {
            edit_msp(organization, |msp| (msp.fabric_node_ous, msp.admins) = (None, Vec::new()));
        }
    });
    assert!(!old.msps().msp(ORDERER_MSP_ID).unwrap().can_have_admin());
    let known = Known { signers: &model.all_signers(), settings: &GroupSettings::default() };
    let said = guard::warnings(&old, known).concat();
    assert!(!said.contains("no administrator of"), "{said}");
}

#[test]
fn the_authorities_of_an_msp_are_searched_for_an_administrator_only_once() {
    let (model, _) = with_second();
    let msp = model.config.msps().msp(SECOND).unwrap();
    assert!(msp.can_have_admin());
    let before = fabric_channel::hashed_bytes();
    assert!(msp.can_have_admin());
    assert_eq!(fabric_channel::hashed_bytes(), before);
}

/// A channel with an organisation without consenters whose OUs name its root, and an intermediate below that root.
fn with_second() -> (Model, Authority) {
    let mut model = Model::new(Kind::Bft);
    model.config = model.edited(|tree| add_organization(tree, SECOND, &model.authorities[3].pem));
    let intermediate = Authority::new(SECOND, "below", Some(&model.authorities[3]));
    (model, intermediate)
}

fn edited(model: &Model, edit: impl FnOnce(&mut FabricMspConfig)) -> ChannelConfig {
    model.edited(|tree| edit_msp(group(tree, &["Orderer", SECOND]), edit))
}

/// An update that passes must not even be warned of.
fn is_refused(model: &Model, next: &ChannelConfig) -> bool {
    let verdict = model.judge(next, &model.all_signers());
    assert_eq!(format!("{verdict:?}").contains(NONE), verdict.is_err(), "{verdict:?}");
    verdict.is_err()
}

const NONE: &str = "no administrator of SecondMSP can exist";
