//! What the guard says where its knowledge is partial, where a flaw is old, and to changes that no seed makes.

use std::assert_matches;
use std::time::SystemTime;

use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Authors, Known, Refusal};
use channel_life::trial::{GroupReplies, MemberState, Outcome, Reply, check_outcomes};
use fabric_channel::authoring::edit::{
    BatchEdit, ConsenterEdit, ConsenterSelector, remove_consenter, replace_consenter, set_endpoints, set_group_mark,
};
use fabric_channel::config_transaction::EnvelopeSigner as _;
use fabric_channel::config_tree::{ConfigTree, Group, Value};
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck};
use fabric_proto::Envelope;
use fabric_proto::common::OrdererAddresses;
use fabric_proto::common::implicit_meta_policy::Rule;
use fabric_proto::msp::msp_role::MspRoleType::{Admin, Member, Orderer};
use integration::material::ORDERER_MSP_ID;
use mod_smart::settings::GroupSettings;
use prost::Message as _;

use super::authorities::Holder;
use super::edits::{
    FIRST, add_organization, advised, drop_node_ous, edit_msp, edit_raft, group, implicit, make_raft, out_of,
    set_policy,
};
use super::model::{Kind, Model, SECOND};

#[test]
fn the_advice_asks_for_a_quorum_of_orderers() {
    let model = Model::new(Kind::Raft);
    let advice = guard::weak_policy(&model.config).unwrap().advice(&model.config, &model.all_signers());
    let entries = vec![format!("'{ORDERER_MSP_ID}.orderer'"); 4].join(", ");
    assert_eq!(advice, format!("set the policy /Channel/Orderer/BlockValidation to OutOf(3, {entries})"));
}

#[test]
fn one_stolen_key_can_be_revoked_with_a_warning_and_a_second_is_refused_with_the_remedy() {
    for (kind, remedy) in [(Kind::Bft, "consenter replace --identity"), (Kind::Raft, "first restart these nodes")] {
        let model = Model::new(kind);
        let warnings = model.judge(&revoking(&model, &[3]), &model.all_signers()).unwrap().join("\n");
        assert!(warnings.contains("consenter 4 at 127.0.0.1:7004 do not count"), "{warnings}");
        assert!(warnings.contains("every block needs the signature of consenters 1, 2 and 3"), "{warnings}");
        let why = stops(model.judge(&revoking(&model, &[2, 3]), &model.all_signers()));
        assert!(["consenter 3 at", "consenter 4 at", "revoked", remedy].iter().all(|it| why.contains(it)), "{why}");
    }
}

#[test]
fn a_revocation_does_not_count_on_a_key_that_no_node_has_shown() {
    let mut model = Model::new(Kind::Bft);
    let signers = model.all_signers();
    let wrong = model.nodes[4].signs_as.pem.clone();
    model.config = model.edited(|tree| name_identity(tree, 4, &wrong));
    let waits = model.judge(&revoking(&model, &[2]), &signers);
    assert_matches!(&waits, Err(Refusal::Undecided(why)) if why.contains("of consenter 4,"));
    assert!(model.judge(&revoking(&model, &[4]), &signers).is_ok(), "the wrong certificate itself");
    assert!(model.judge(&revoking(&model, &[]), &model.signers(&[])).is_ok(), "it takes no signer");
}

#[test]
fn a_member_that_tells_no_identity_counts_for_a_revocation_once_it_has_been_met() {
    let model = Model::new(Kind::Bft);
    let mut signers = model.signers(&[1, 2]);
    signers.meet(&model.config.consenters()[3]);
    assert!(model.judge(&revoking(&model, &[2]), &signers).is_ok());
}

#[test]
fn a_policy_that_needs_all_of_three_consenters_gets_a_warning() {
    let mut model = Model::new(Kind::Raft);
    let policy = out_of(3, &[(ORDERER_MSP_ID, Member); 4]);
    model.config = model.edited(|tree| set_policy(group(tree, &["Orderer"]), "BlockValidation", policy));
    let three = model.edited(|tree| edit_raft(group(tree, &["Orderer"]), |raft| raft.consenters.truncate(3)));
    for signers in [model.all_signers(), Signers::default()] {
        let warnings = model.judge(&three, &signers).unwrap().join("\n");
        assert!(warnings.contains("the signature of consenters 1, 2 and 3 (127.0.0.1:7001, "), "{warnings}");
    }
}

#[test]
fn a_consenter_that_leaves_with_its_organisation_gets_a_warning_if_the_move_needs_its_signature() {
    let remove = |tree: &mut ConfigTree, id| remove_consenter(tree, &ConsenterSelector::Id(id)).unwrap();
    for (count, with_organisation, warns) in [(2, true, true), (2, false, false), (4, true, false)] {
        let mut model = Model::new(Kind::Bft);
        let identity_pem = Some(model.authorities[3].enrol("orderer").pem);
        let edit = ConsenterEdit { msp_id: Some(SECOND.to_owned()), identity_pem, ..ConsenterEdit::default() };
        model.config = model.edited(|tree| {
            add_organization(tree, SECOND, &model.authorities[3].pem);
            replace_consenter(tree, &ConsenterSelector::Id(2), &edit).unwrap();
            (count + 1..=4).for_each(|id| remove(tree, id));
        });
        let next = model.edited(|tree| {
            remove(tree, 2);
            if with_organisation {
                group(tree, &["Orderer"]).groups.remove(SECOND);
            }
        });
        let warnings = model.judge(&next, &Signers::default()).unwrap().join("\n");
        assert_eq!(warnings.contains("consenter 2 at 127.0.0.1:7002, whose organisation"), warns, "{warnings}");
    }
}

#[test]
fn a_policy_that_is_not_adapted_to_the_consenters_gets_a_warning_where_their_signers_are_unknown() {
    let mut model = Model::new(Kind::Raft);
    let needing = |tree: &mut ConfigTree, count, of| {
        let policy = out_of(count, &vec![(ORDERER_MSP_ID, Member); of]);
        set_policy(group(tree, &["Orderer"]), "BlockValidation", policy);
    };
    for (before, after, warns) in [((3, 4), (3, 4), true), ((3, 4), (2, 3), false), ((1, 1), (1, 1), false)] {
        model.config = model.edited(|tree| needing(tree, before.0, before.1));
        let three = model.edited(|tree| {
            edit_raft(group(tree, &["Orderer"]), |raft| raft.consenters.truncate(3));
            needing(tree, after.0, after.1);
        });
        let warnings = model.judge(&three, &Signers::default()).unwrap().join("\n");
        assert_eq!(warnings.contains("BlockValidation stays as it was"), warns, "{warnings}");
    }
}

#[test]
fn an_endpoint_that_its_consenter_leaves_behind_gets_a_warning() {
    let mut model = Model::new(Kind::Raft);
    let (old, other) = (model.config.consenters()[3].address(), model.config.consenters()[0].address());
    for (endpoints, warns) in [([other.clone(), old], true), ([other, "balancer:7050".to_owned()], false)] {
        model.config = model.edited(|tree| set_endpoints(tree, FIRST[1], &endpoints).unwrap());
        let moved = model.edited(|tree| edit_raft(group(tree, &["Orderer"]), |raft| raft.consenters[3].port = 9));
        let warnings = model.judge(&moved, &Signers::default()).unwrap().join("\n");
        assert_eq!(warnings.contains("though its consenter leaves or moves"), warns, "{warnings}");
    }
}

#[test]
fn a_second_consenter_joins_first_unless_any_orderer_could_read_and_sign_in_its_place() {
    let model = Model::new(Kind::Raft);
    let with = |count, edit: &dyn Fn(&mut ConfigTree)| {
        model.edited(|tree| {
            edit_raft(group(tree, &["Orderer"]), |raft| raft.consenters.truncate(count));
            edit(tree);
        })
    };
    let view = mod_smart::View::flat(mod_smart::GroupId([1; 32]), 2).unwrap();
    let reply = |holds_channel| MemberState { has_begun: false, votes: false, holds_channel, is_on_call: false };
    let group_replies =
        GroupReplies { view: &view, replies: &[true, false].map(|holds| Reply::MemberState(reply(holds))) };
    let may_join_later =
        |edit: &dyn Fn(&mut ConfigTree)| group_replies.lacks_only_a_join(&with(1, &|_| {}), &with(2, edit));
    assert!(may_join_later(&|_| {}));
    let both = || out_of(2, &[(ORDERER_MSP_ID, Member); 2]);
    assert!(!may_join_later(&|tree| set_policy(group(tree, &["Orderer"]), "BlockValidation", both())));
    assert!(!may_join_later(&|tree| set_policy(group(tree, &[]), "Readers", out_of(1, &[("Org1MSP", Member)]))));
}

#[test]
fn only_an_update_that_concerns_the_signers_waits_until_enough_are_known() {
    let model = Model::new(Kind::Raft);
    let harmless = model.further_update(&model.config).unwrap().next;
    assert_eq!(model.judge(&harmless, &model.signers(&[])), Ok(Vec::new()));
    let listing_nobody = revoking(&model, &[]);
    let waits = model.judge(&listing_nobody, &model.signers(&[1, 2]));
    assert_matches!(&waits, Err(Refusal::Undecided(why)) if why.contains("consenters 3 and 4"));
    assert_eq!(model.judge(&listing_nobody, &model.signers(&[1, 2, 4])), Ok(Vec::new()));
    let no_writer = model.edited(|tree| set_policy(group(tree, &[]), "Writers", implicit(Rule::Any, "Admins")));
    assert_matches!(model.judge(&no_writer, &model.signers(&[1, 2, 4])), Err(Refusal::Undecided(_)));
    assert!(stops(model.judge(&no_writer, &model.all_signers())).contains("/Channel/Writers"));
}

#[test]
fn a_member_that_lies_about_its_identity_blocks_no_update_for_which_the_others_suffice() {
    let model = Model::new(Kind::Raft);
    let next = demanding(&model, 3);
    for lie in
        [Bytes::from_static(b"no identity"), model.nodes[0].signs_as.creator(), model.administrators[3].creator()]
    {
        let mut signers = model.all_signers();
        signers.learn(&model.config.consenters()[3], lie);
        assert!(model.judge(&next, &signers).is_ok());
        assert!(guard::can_certify(&next, &signers, &[1, 2, 3]) && !guard::can_certify(&next, &signers, &[1, 2, 4]));
    }
}

#[test]
fn an_old_flaw_refuses_only_the_update_that_makes_it_worse() {
    let mut model = Model::new(Kind::Raft);
    model.config = revoking(&model, &[1, 2]);
    model.config = model.edited(|tree| {
        "Nobody".clone_into(&mut group(tree, &["Orderer"]).values.get_mut("Capabilities").unwrap().mod_policy);
    });
    let signers = model.all_signers();
    assert_eq!(guard::flaws(&model.config, Known { signers: &signers, settings: &GroupSettings::default() }).len(), 2);
    assert!(model.judge(&model.further_update(&model.config).unwrap().next, &signers).is_ok());
    assert!(model.judge(&revoking(&model, &[1]), &signers).is_ok());
    stops(model.judge(&revoking(&model, &[1, 2, 3]), &signers));
}

#[test]
fn the_advice_names_the_organisations_of_the_signers_where_they_share_a_tls_authority() {
    let mut model = Model::new(Kind::Raft);
    model.config = model.edited(|tree| add_organization(tree, SECOND, &model.authorities[3].pem));
    (2..4).for_each(|at| model.nodes[at].signs_as = model.authorities[3].enrol("orderer"));
    let weak = guard::weak_policy(&model.config).unwrap();
    assert!(!weak.advice(&model.config, &model.signers(&[1, 2, 3])).contains("OutOf"));
    let advice = weak.advice(&model.config, &model.all_signers());
    let next = model.edited(|tree| set_policy(group(tree, &["Orderer"]), "BlockValidation", advised(&advice)));
    assert_eq!((model.judge(&next, &model.all_signers()), model.works(&next)), (Ok(Vec::new()), Ok(())));
    let why = stops(model.judge(&demanding(&model, 3), &model.all_signers()));
    assert!(why.contains("consenter 3 at 127.0.0.1:7003 signs as SecondMSP"), "{why}");
}

#[test]
fn tentative_blocks_are_judged_by_the_real_signers_where_they_share_a_tls_authority() {
    let mut model = Model::new(Kind::Raft);
    model.config = model.edited(|tree| add_organization(tree, SECOND, &model.authorities[3].pem));
    (2..4).for_each(|at| model.nodes[at].signs_as = model.authorities[3].enrol("orderer"));
    let judge = |n, entries: &[_]| {
        let next = model.edited(|tree| {
            let mark =
                "MOD_SMART_SETTINGS_FAULTS_BYZANTINE_DELTA_0_HEAVY_NONE_LEADERS_NONE_WINDOW_1_TENTATIVE_ON_CHECKPOINT_150";
            set_group_mark(tree, mark, Some(mark)).unwrap();
            set_policy(group(tree, &["Orderer"]), "BlockValidation", out_of(n, entries));
        });
        model.judge(&next, &model.all_signers())
    };
    let (first, second) = ((ORDERER_MSP_ID, Orderer), (SECOND, Orderer));
    let why = stops(judge(2, &[second, second]));
    assert!(why.contains("tentative blocks would be unsafe: the signatures of consenters 3 and 4"), "{why}");
    assert_eq!(judge(3, &[first, first, second, second]), Ok(Vec::new()));
}

#[test]
fn consenters_that_share_an_identity_count_once() {
    let mut model = Model::new(Kind::Raft);
    (1..3).for_each(|at| model.nodes[at].signs_as = model.nodes[0].signs_as.clone());
    assert!(stops(model.judge(&demanding(&model, 3), &model.all_signers())).contains("share an identity"));
    assert!(model.judge(&demanding(&model, 2), &model.all_signers()).is_ok());
    assert!(!guard::weak_policy(&model.config).unwrap().advice(&model.config, &model.all_signers()).contains("OutOf"));
}

#[test]
fn a_change_to_type_bft_must_name_the_keys_that_the_nodes_have() {
    let mut model = Model::new(Kind::Bft);
    let right = model.config.clone();
    let wrong =
        model.edited(|tree| (1..=2).for_each(|id| name_identity(tree, id, &model.nodes[3 + id as usize].signs_as.pem)));
    model.config = model.edited(make_raft);
    assert_eq!(model.judge(&right, &model.all_signers()), Ok(Vec::new()));
    assert!(stops(model.judge(&wrong, &model.all_signers())).contains("gives consenters 1 and 2 another key"));
    assert_matches!(model.judge(&wrong, &model.signers(&[4])), Err(Refusal::Undecided(_)));
}

#[test]
fn the_valid_signers_must_be_a_quorum_by_weight() {
    let mut model = Model::new(Kind::Raft);
    let weigh = |tree: &mut ConfigTree| {
        let mark = "MOD_SMART_SETTINGS_FAULTS_CRASH_DELTA_1_HEAVY_1_LEADERS_NONE_WINDOW_1_TENTATIVE_OFF_CHECKPOINT_150";
        set_group_mark(tree, mark, Some(mark)).unwrap();
    };
    model.config = model.edited(weigh);
    assert!(model.judge(&revoking(&model, &[2, 3]), &model.all_signers()).is_ok());
    assert!(stops(model.judge(&revoking(&model, &[0, 3]), &model.all_signers())).contains("no quorum"));
}

#[test]
fn nobody_may_be_left_without_the_right_to_read_or_the_space_for_an_update() {
    let model = Model::new(Kind::Bft);
    let refused = |edit: &dyn Fn(&mut ConfigTree)| {
        blockcutter::update_rule::check(&model.config, &model.edited(edit)).unwrap_err().0
    };
    let why = refused(&|tree| set_policy(group(tree, &[]), "Readers", out_of(1, &[("Nobody", Member)])));
    assert!(why.contains("/Channel/Readers"), "{why}");
    let limit =
        |bytes| BatchEdit { absolute_max_bytes: Some(bytes), preferred_max_bytes: Some(1), ..BatchEdit::default() };
    let why = refused(&|tree| limit(10_000).apply(tree).unwrap());
    let named = why.split_once("absolute_max_bytes to ").unwrap().1.split_once(' ').unwrap().0.parse().unwrap();
    let next = model.edited(|tree| limit(named).apply(tree).unwrap());
    assert_eq!((blockcutter::update_rule::check(&model.config, &next), model.works(&next)), (Ok(()), Ok(())));
}

#[test]
fn a_policy_may_ask_for_no_more_administrators_than_a_closed_list_has() {
    let model = Model::new(Kind::Raft);
    let asking = |n| {
        model.edited(|tree| {
            drop_node_ous(group(tree, &FIRST), &model.administrators[0].pem);
            set_policy(group(tree, &["Orderer"]), "BlockValidation", out_of(3, &[(ORDERER_MSP_ID, Member); 4]));
            set_policy(group(tree, &["Orderer"]), "Admins", out_of(n, &[(ORDERER_MSP_ID, Admin); 2]));
        })
    };
    assert_eq!(blockcutter::update_rule::check(&model.config, &asking(1)), Ok(()));
    let why = blockcutter::update_rule::check(&model.config, &asking(2)).unwrap_err().0;
    assert!(why.contains("a policy that nobody can satisfy"), "{why}");
}

#[test]
fn peers_keep_an_endpoint_and_a_tls_authority_of_the_orderers() {
    let model = Model::new(Kind::Bft);
    let refused = |edit: &dyn Fn(&mut Group)| {
        let next = model.edited(|tree| group(tree, &["Orderer"]).groups.values_mut().for_each(edit));
        blockcutter::update_rule::check(&model.config, &next).unwrap_err().0
    };
    let why = refused(&|organization| edit_msp(organization, |msp| msp.tls_root_certs.clear()));
    assert!(why.contains("the TLS authority of any consenter"), "{why}");
    let portless = OrdererAddresses { addresses: vec!["127.0.0.1".to_owned()] }.encode_to_vec();
    let why =
        refused(&|organization| organization.values.get_mut("Endpoints").unwrap().value = portless.clone().into());
    assert!(why.contains("HOST:PORT"), "{why}");
}

#[test]
fn a_shared_address_an_endpoint_without_a_port_and_writers_without_an_application_are_warned_of() {
    let model = Model::new(Kind::Raft);
    let signers = model.all_signers();
    let warnings = |edit: &dyn Fn(&mut ConfigTree)| {
        guard::warnings(&model.edited(edit), Known { signers: &signers, settings: &GroupSettings::default() }).concat()
    };
    assert_eq!(warnings(&|_| {}), "");
    let shared = warnings(&|tree| {
        edit_raft(group(tree, &["Orderer"]), |raft| raft.consenters[3].port = raft.consenters[2].port);
    });
    assert!(shared.contains("consenters 3 and 4 have one address"), "{shared}");
    let addresses = OrdererAddresses { addresses: vec!["a:7050".to_owned(), "b".to_owned()] }.encode_to_vec();
    let portless =
        warnings(&|tree| group(tree, &FIRST).values.get_mut("Endpoints").unwrap().value = addresses.clone().into());
    assert!(portless.contains("endpoint \"b\" has no port") && !portless.contains("a:7050"), "{portless}");
    let closed = warnings(&|tree| {
        for organization in group(tree, &["Application"]).groups.values_mut() {
            set_policy(organization, "Writers", out_of(1, &[("Typo", Member)]));
        }
    });
    assert!(closed.contains("can satisfy /Channel/Writers") && !closed.contains("Readers"), "{closed}");
}

#[test]
fn neither_a_node_nor_a_client_passes_for_an_administrator_of_the_orderers() {
    let model = Model::new(Kind::Bft);
    let passes = |holder: &Holder| guard::check_administrator(&model.config, &holder.creator()).is_ok();
    let client = model.authorities[0].enrol("client");
    assert_eq!([&model.administrators[0], &model.nodes[0].signs_as, &client].map(passes), [true, false, false]);
}

#[test]
fn the_right_to_change_the_global_addresses_makes_no_administrator_of_the_orderers() {
    let model = Model::new(Kind::Bft);
    let config = model.edited(|tree| {
        let addresses = Value { mod_policy: "/Channel/Writers".to_owned(), ..Value::default() };
        group(tree, &[]).values.insert("OrdererAddresses".to_owned(), addresses);
    });
    let passes = |holder: &Holder| guard::check_administrator(&config, &holder.creator()).is_ok();
    assert_eq!([&model.administrators[0], &model.nodes[0].signs_as].map(passes), [true, false]);
}

#[test]
fn a_bft_channel_does_not_begin_with_writers_that_leave_out_its_orderers() {
    let model = Model::new(Kind::Bft);
    let config = model.edited(|tree| set_policy(group(tree, &[]), "Writers", out_of(1, &[(ORDERER_MSP_ID, Admin)])));
    let known = Known { signers: &model.all_signers(), settings: &GroupSettings::default() };
    assert!(guard::check_genesis(&config, known).unwrap_err().contains("keep the orderers in that policy"));
}

#[test]
fn a_revocation_list_that_invalidates_a_whole_organisation_is_refused_and_one_in_force_is_warned_of() {
    let mut model = Model::new(Kind::Bft);
    model.config = model.edited(|tree| add_organization(tree, SECOND, &model.authorities[3].pem));
    let list = include_bytes!("../../../../../orderer-node/tests/data/crl-without-key-identifier.pem");
    let spoiled = model.edited(|tree| {
        edit_msp(group(tree, &["Orderer", SECOND]), |msp| msp.revocation_list = vec![Bytes::from_static(list)]);
    });
    let signers = model.all_signers();
    let is_named = |why: &String| why.contains("of SecondMSP has no authority key identifier");
    assert!(is_named(&stops(model.judge(&spoiled, &signers))));
    assert!(
        guard::warnings(&spoiled, Known { signers: &signers, settings: &GroupSettings::default() })
            .iter()
            .any(is_named)
    );
    model.config = spoiled.clone();
    assert_eq!(model.judge(&spoiled, &signers), Ok(Vec::new()));
}

#[test]
fn a_preferred_size_that_no_message_holds_gets_a_warning() {
    let model = Model::new(Kind::Bft);
    for (kib, warnings) in [(99 << 10, 0), ((100 << 10) - 100, 1)] {
        let bytes = Some(kib << 10);
        let edit = BatchEdit { absolute_max_bytes: bytes, preferred_max_bytes: bytes, ..BatchEdit::default() };
        let next = model.edited(|tree| edit.apply(tree).unwrap());
        assert_eq!(model.judge(&next, &model.all_signers()).unwrap().len(), warnings);
    }
}

#[test]
fn administrators_who_revoke_themselves_are_warned() {
    let model = Model::new(Kind::Bft);
    for (revoked, expected) in [(&model.administrators[0], 1), (&model.nodes[5].signs_as, 0)] {
        let list = model.authorities[0].revoke([&revoked.pem]);
        let update =
            model.update(&model.config, |tree| edit_msp(group(tree, &FIRST), |it| it.revocation_list = vec![list]));
        let update = update.unwrap();
        let envelope = Envelope::decode(update.envelope).unwrap();
        let change = ConfigChange::evaluate(model.config.bundle(), &envelope, ExpiryCheck::Skip).unwrap();
        let (signers, changed) = (&change.proposed().signers(), change.proposed().changed());
        let authors = Authors { signers, changed, orderer: None, now_unix_s: 0 };
        assert_eq!(guard::of_authors(&model.config, &update.next, authors).len(), expected);
    }
}

#[test]
fn the_certificate_of_an_authority_is_refused_for_a_consenter_that_every_block_needs() {
    for (needed, revoked, is_refused) in [(4, &[][..], true), (3, &[1][..], true), (3, &[][..], false)] {
        let mut model = Model::new(Kind::Raft);
        model.config = demanding(&model, needed);
        model.config = revoking(&model, revoked);
        let authority = &model.authorities[0].pem;
        for next in [with_tls(&model, Some(authority), None), with_tls(&model, None, Some(authority))] {
            let verdict = model.judge(&next, &model.all_signers());
            let says_so = matches!(&verdict, Err(Refusal::Stops(why)) if why.contains("certificate of an authority"));
            assert_eq!(says_so, is_refused, "{verdict:?}");
        }
    }
}

#[test]
fn a_consenter_that_every_block_needs_gets_a_new_key_with_a_warning_of_what_a_wrong_one_costs() {
    for (needed, warns) in [(4, true), (3, false)] {
        let mut model = Model::new(Kind::Raft);
        model.config = demanding(&model, needed);
        let key = Some(&model.nodes[4].tls);
        for (next, cost) in [
            (with_tls(&model, key, key), "No update can correct a wrong key"),
            (with_tls(&model, None, key), "consenter 4, whose TLS client key changes"),
        ] {
            let warnings = model.judge(&next, &model.all_signers()).unwrap().join("\n");
            assert_eq!(warnings.contains(cost), warns, "{warnings}");
        }
    }
}

#[test]
fn a_move_may_do_without_a_consenter_that_has_not_shown_its_key_only_if_the_others_certify() {
    let (mut bft, raft) = (Model::new(Kind::Bft), Model::new(Kind::Raft));
    bft.config = bft.edited(|tree| name_identity(tree, 4, &bft.administrators[0].pem));
    let view = mod_smart::View::flat(mod_smart::GroupId([1; 32]), 4).unwrap();
    let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
    let passed = || Some(Outcome(Ok(())));
    for (next, is_needed) in [
        (revoking(&bft, &[]), false),
        (revoking(&bft, &[1]), true),
        (demanding(&raft, 3), false),
        (demanding(&raft, 4), true),
    ] {
        let tried =
            |last| check_outcomes(&view, &next, known, &[passed(), passed(), passed(), last], SystemTime::UNIX_EPOCH);
        assert_eq!(tried(passed()), Ok(()));
        for (verdict, reason) in [
            (tried(None), "7004: no answer"),
            (tried(Some(Outcome(Err(Refusal::Undecided("no disk".to_owned()))))), "7004: no disk"),
        ] {
            assert_eq!(
                verdict.err().map(|why| why.to_string().contains(reason)),
                is_needed.then_some(true),
                "{reason}"
            );
        }
    }
}

/// The etcdraft configuration with other TLS certificates for the last consenter.
fn with_tls(model: &Model, server: Option<&Bytes>, client: Option<&Bytes>) -> ChannelConfig {
    let (server_tls_cert_pem, client_tls_cert_pem) = (server.cloned(), client.cloned());
    let edit = ConsenterEdit { server_tls_cert_pem, client_tls_cert_pem, ..ConsenterEdit::default() };
    model.edited(|tree| replace_consenter(tree, &ConsenterSelector::Id(4), &edit).unwrap())
}

/// The configuration whose revocation list has the certificates of the nodes at these positions.
fn revoking(model: &Model, nodes: &[usize]) -> ChannelConfig {
    let list = model.authorities[0].revoke(nodes.iter().map(|at| &model.nodes[*at].signs_as.pem));
    model.edited(|tree| edit_msp(group(tree, &FIRST), |msp| msp.revocation_list = vec![list]))
}

/// The configuration whose blocks need so many orderers of the first organisation.
fn demanding(model: &Model, n: usize) -> ChannelConfig {
    model.edited(|tree| {
        set_policy(group(tree, &["Orderer"]), "BlockValidation", out_of(n, &[(ORDERER_MSP_ID, Orderer); 4]))
    })
}

fn name_identity(tree: &mut ConfigTree, id: u32, pem: &Bytes) {
    let edit = ConsenterEdit { identity_pem: Some(pem.clone()), ..ConsenterEdit::default() };
    replace_consenter(tree, &ConsenterSelector::Id(id), &edit).unwrap();
}

fn stops<T: std::fmt::Debug>(verdict: Result<T, Refusal>) -> String {
    match verdict {
        Err(Refusal::Stops(why)) => why,
        other => panic!("{other:?}"),
    }
}
