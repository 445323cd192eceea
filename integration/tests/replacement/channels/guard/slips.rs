//! Values that Fabric's orderers take, and after which an organisation or the peers cannot go on.

use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Known};
use fabric_channel::authoring::edit::{BatchEdit, set_acl, set_endpoints};
use fabric_channel::config_tree::{ConfigTree, Group, Value};
use fabric_channel::{ChannelConfig, Consenter, allowlist};
use fabric_proto::common::{Capabilities, Capability};
use fabric_proto::msp::FabricCryptoConfig;
use fabric_proto::msp::msp_role::MspRoleType::{Client, Member, Peer};
use mod_smart::settings::GroupSettings;
use prost::Message as _;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use super::edits::{FIRST, add_organization, edit_msp, group, node_ous, out_of, set_policy};
use super::model::{Kind, Model, SECOND};

#[test]
fn a_consenter_counts_only_under_a_hash_family_with_which_its_signatures_verify() {
    for kind in [Kind::Bft, Kind::Raft] {
        let model = Model::new(kind);
        let signers = model.all_signers();
        for (family, works) in [("", true), ("SHA2", true), ("SHA3", false), ("SHA256", false), ("sha2", false)] {
            let next = model.edited(|tree| set_family(group(tree, &FIRST), family));
            assert_eq!(model.works(&next).is_ok(), works, "{family}");
            assert_eq!(model.judge(&next, &signers).is_ok(), works, "{family}");
            assert_eq!(
                blockcutter::update_rule::check(&model.config, &next).is_ok(),
                works || kind == Kind::Raft,
                "{family}"
            );
            let why = guard::signature_counts(&next, &signers, &next.consenters()[0]).err().unwrap_or_default();
            assert_eq!(why.contains("signature_hash_family"), !works, "{family}: {why}");
        }
    }
}

#[test]
fn a_hash_family_that_locks_an_application_out_is_refused_and_one_in_force_is_warned_of() {
    let mut model = Model::new(Kind::Bft);
    let sound = model.config.clone();
    let [spoiled, unknown] = ["SHA3", "SHA256"].map(|family| {
        model.edited(|tree| group(tree, &["Application"]).groups.values_mut().for_each(|it| set_family(it, family)))
    });
    for said in [refusal(&model, &spoiled), at_genesis(&unknown).unwrap_err(), warnings(&unknown)] {
        assert!(said.contains("signature_hash_family to SHA2"), "{said}");
    }
    assert_eq!((at_genesis(&spoiled), warnings(&spoiled)), (Ok(()), warnings(&sound)), "its clients may sign so");
    model.config = spoiled.clone();
    assert_eq!([verdict(&model, &spoiled), verdict(&model, &sound)], [Ok(String::new()), Ok(String::new())]);
}

#[test]
fn an_application_capability_that_no_known_peer_has_needs_the_word_of_the_administrators() {
    let mut model = Model::new(Kind::Bft);
    let with = |name: &str| model.edited(|tree| set_capability(group(tree, &["Application"]), name));
    assert_eq!(verdict(&model, &with("V2_0")), Ok(String::new()));
    for name in ["V3_0", "V3_1", "V2.5", "v2_5", "V1_4_3", ""] {
        for said in [refusal(&model, &with(name)), at_genesis(&with(name)).unwrap_err(), warnings(&with(name))] {
            assert!(said.contains(&format!("application capability {name:?}")), "{said}");
        }
        assert_eq!(blockcutter::update_rule::check(&model.config, &with(name)), Ok(()));
    }
    let vouched = model.edited(|tree| {
        let application = group(tree, &["Application"]);
        set_capability(application, "V4_0");
        let policy = application.policies["Admins"].clone();
        application.policies.insert("PeersKnow-V4-0".to_owned(), policy);
    });
    assert_eq!((verdict(&model, &vouched), at_genesis(&vouched)), (Ok(String::new()), Ok(())));
    model.config = with("V3_0");
    assert_eq!(verdict(&model, &model.config), Ok(String::new()));
}

#[test]
fn what_stops_peers_of_fabric_2_is_refused_below_v3_0() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = params.self_signed(&KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap()).unwrap().pem();
    let add_root =
        |tree: &mut ConfigTree| edit_msp(group(tree, &FIRST), |msp| msp.root_certs.push(root.clone().into()));
    let add_mapping = |tree: &mut ConfigTree| {
        let value = Value { mod_policy: "Admins".to_owned(), ..Value::default() };
        group(tree, &[]).values.insert("Orderers".to_owned(), value);
    };
    let mut model = Model::new(Kind::Raft);
    for (capability, is_refused) in [("V3_0", false), ("V2_0", true)] {
        model.config = model.edited(|tree| set_capability(group(tree, &[]), capability));
        for next in [model.edited(add_root), model.edited(add_mapping)] {
            let why = verdict(&model, &next).err();
            assert_eq!(why.map(|why| why.contains("peers of Fabric 2")), is_refused.then_some(true), "{capability}");
        }
    }
}

#[test]
fn an_endpoint_counts_only_under_an_organisation_that_has_its_tls_authority() {
    let mut model = Model::new(Kind::Bft);
    let [first, second] = [0, 1].map(|at| model.config.consenters()[at].address());
    let listing = |tree: &mut ConfigTree, of_first: &str, of_second: &str| {
        set_endpoints(tree, FIRST[1], &[of_first.to_owned()]).unwrap();
        set_endpoints(tree, SECOND, &[of_second.to_owned()]).unwrap();
    };
    model.config = model.edited(|tree| {
        let root = &model.authorities[3].pem;
        add_organization(tree, SECOND, root);
        edit_msp(group(tree, &["Orderer", SECOND]), |msp| msp.tls_root_certs = vec![root.clone()]);
        listing(tree, &first, "balancer:7050");
    });
    let with = |of_first: &str, of_second: &str| model.edited(|tree| listing(tree, of_first, of_second));
    assert_eq!(verdict(&model, &with(&second, "balancer:7050")), Ok(String::new()));
    let said = verdict(&model, &with(&first, &second)).unwrap();
    assert!(said.contains(&format!("peers refuse the endpoint {second}")), "{said}");
    let said = verdict(&model, &with("a:7050", "b:7050")).unwrap();
    assert!(said.contains("none of the present endpoints stays"), "{said}");
    let swapped = model.edited(|tree| {
        set_endpoints(tree, FIRST[1], &["spare:7050".to_owned()]).unwrap();
        set_endpoints(tree, SECOND, &[first.clone(), second.clone()]).unwrap();
    });
    let why = refusal(&model, &swapped);
    assert!(why.contains("of no consenter") && why.contains(&first) && why.contains(&second), "{why}");
    assert_eq!(blockcutter::update_rule::check(&model.config, &swapped), Ok(()));
    let cut_off = with("portless", &first);
    let why = blockcutter::update_rule::check(&model.config, &cut_off).unwrap_err().to_string();
    assert!(why.contains("list each under its own organisation"), "{why}");
    assert_eq!(blockcutter::update_rule::check(&cut_off, &with("portless", &second)), Ok(()));
}

#[test]
fn endpoints_under_the_wrong_organisation_are_warned_of_for_as_long_as_they_stay() {
    let mut model = Model::new(Kind::Bft);
    let addresses: Vec<String> = model.config.consenters().iter().map(Consenter::address).collect();
    let misplaced = with_second(&model, &addresses[3..], &addresses[..3]);
    let words = format!("peers refuse each of the endpoints {},", addresses[..3].join(", "));
    for said in [verdict(&model, &misplaced).unwrap(), warnings(&misplaced)] {
        assert_eq!(said.matches(&words).count(), 1, "{said}");
    }
    assert_eq!(warnings(&with_second(&model, &addresses, &["balancer:7050".to_owned()])), "");
    model.config = misplaced;
    assert_eq!(verdict(&model, &model.config), Ok(String::new()));
}

#[test]
fn a_consenter_is_the_only_endpoint_unless_peers_can_use_another_address() {
    let model = Model::new(Kind::Bft);
    let addresses: Vec<String> = model.config.consenters().iter().map(Consenter::address).collect();
    let sole = |of_first: &[String], of_second: &[String]| {
        let config = with_second(&model, of_first, of_second);
        [0, 3].map(|at| guard::sole_endpoint(&config).as_ref() == Some(&addresses[at]))
    };
    let balancer = ["balancer:7050".to_owned()];
    assert_eq!(sole(&addresses[3..], &addresses[..3]), [false, true]);
    assert_eq!(sole(&addresses[2..], &addresses[..2]), [false; 2]);
    assert_eq!(sole(&addresses[3..], &balancer), [false; 2]);
    assert_eq!(sole(&balancer, &balancer), [false; 2]);
}

#[test]
fn a_tls_authority_that_peers_cannot_load_is_refused_unless_another_organisation_serves_them() {
    let mut model = Model::new(Kind::Bft);
    let root = String::from_utf8(model.authorities[1].pem.to_vec()).unwrap();
    let with = |model: &Model, label: &str| {
        let entry = root.replace("CERTIFICATE", label);
        model.edited(|tree| edit_msp(group(tree, &FIRST), |msp| msp.tls_root_certs.push(entry.into())))
    };
    assert_eq!(verdict(&model, &with(&model, "CERTIFICATE")), Ok(String::new()));
    let spoiled = with(&model, "TRUSTED CERTIFICATE");
    for said in [refusal(&model, &spoiled), warnings(&spoiled)] {
        assert!(said.contains("BEGIN CERTIFICATE"), "{said}");
    }
    assert_eq!((blockcutter::update_rule::check(&model.config, &spoiled), at_genesis(&spoiled)), (Ok(()), Ok(())));
    model.config = model.edited(|tree| add_organization(tree, SECOND, &model.authorities[3].pem));
    let said = verdict(&model, &with(&model, "TRUSTED CERTIFICATE")).unwrap();
    assert!(said.contains("BEGIN CERTIFICATE"), "{said}");
    model.config = spoiled;
    assert_eq!(verdict(&model, &model.config), Ok(String::new()));
}

#[test]
fn an_endpoint_that_peers_cannot_dial_is_refused_unless_another_one_serves_them() {
    let model = Model::new(Kind::Bft);
    let with = |endpoints: &[&str]| {
        let endpoints: Vec<String> = endpoints.iter().map(ToString::to_string).collect();
        model.edited(|tree| set_endpoints(tree, FIRST[1], &endpoints).unwrap())
    };
    for wrong in ["grpcs://a:7050", "a:7050,b:7050", " a:7050", "fd00::1:7050"] {
        let alone = with(&[wrong]);
        for said in [refusal(&model, &alone), warnings(&alone), verdict(&model, &with(&[wrong, "a:7050"])).unwrap()] {
            assert!(said.contains(&format!("cannot dial the orderer endpoint {wrong:?}")), "{said}");
        }
        assert_eq!((blockcutter::update_rule::check(&model.config, &alone), at_genesis(&alone)), (Ok(()), Ok(())));
    }
    for right in ["a:7050", "[fd00::1]:7050", "dns:///a:7050"] {
        let said = verdict(&model, &with(&[right])).unwrap();
        assert!(!said.contains("cannot dial"), "{said}");
    }
}

#[test]
fn readers_that_lose_the_peers_of_an_organisation_get_a_warning() {
    let model = Model::new(Kind::Bft);
    let (name, msp_id) = model.config.bundle().application().unwrap().organizations.first_key_value().unwrap();
    for (role, warns) in [(Peer, false), (Member, false), (Client, true)] {
        let policy = out_of(1, &[(msp_id.as_str(), role)]);
        let next = model.edited(|tree| set_policy(group(tree, &["Application", name.as_str()]), "Readers", policy));
        let said = verdict(&model, &next).unwrap();
        assert_eq!(said.contains("orderers give them no blocks"), warns, "{said}");
    }
}

#[test]
fn readers_that_admit_no_peer_at_all_are_warned_of_for_as_long_as_they_stay() {
    let model = Model::new(Kind::Bft);
    let organizations = &model.config.bundle().application().unwrap().organizations;
    for (role, warns) in [(Peer, false), (Member, false), (Client, true)] {
        let said = warnings(&model.edited(|tree| {
            for (name, msp_id) in organizations {
                let policy = out_of(1, &[(msp_id.as_str(), role)]);
                set_policy(group(tree, &["Application", name.as_str()]), "Readers", policy);
            }
        }));
        assert_eq!(said.contains("no peer of an application organisation"), warns, "{said}");
    }
}

#[test]
fn a_batch_timeout_that_clients_do_not_wait_for_is_warned_of() {
    // On type BFT the shorter RequestBatchMaxInterval counts.
    for (kind, timeout, warns) in
        [(Kind::Raft, "29s", false), (Kind::Raft, "30s", true), (Kind::Raft, "20m", true), (Kind::Bft, "20m", false)]
    {
        let model = Model::new(kind);
        let edit = BatchEdit { timeout: Some(timeout.to_owned()), ..BatchEdit::default() };
        let next = model.edited(|tree| edit.apply(tree).unwrap());
        let said = verdict(&model, &next).unwrap();
        assert_eq!(said.contains("clients give up"), warns, "{kind:?}, {timeout}: {said}");
        assert_eq!(warnings(&next), warnings(&model.config), "it may be meant");
    }
}

#[test]
fn an_acl_that_names_no_policy_gets_a_warning() {
    let model = Model::new(Kind::Bft);
    let with = |policy: &str| model.edited(|tree| set_acl(tree, "peer/Propose", policy).unwrap());
    for right in ["Writers", "/Channel/Application/Writers", "/Channel/Readers", ""] {
        assert_eq!(verdict(&model, &with(right)), Ok(String::new()), "{right}");
    }
    for (wrong, effect) in [
        ("/Channel", "crash"),
        ("/Channel/Application", "refuse"),
        ("Application/Writers", "refuse"),
        ("Writer", "refuse"),
    ] {
        let of_update = verdict(&model, &with(wrong)).ok();
        assert_eq!(of_update.is_none(), effect == "crash", "only what crashes peers is refused");
        for said in of_update.into_iter().chain([warnings(&with(wrong))]) {
            assert!(said.contains("peer/Propose") && said.contains(&format!("peers {effect}")), "{wrong}: {said}");
        }
    }
}

#[test]
fn an_update_that_asks_another_unit_of_the_peers_gets_a_warning() {
    let mut model = Model::new(Kind::Bft);
    let with = |model: &Model, name: &str| {
        let mut units = node_ous("orderer", &Bytes::new());
        name.clone_into(&mut units.peer_ou_identifier.as_mut().unwrap().organizational_unit_identifier);
        model.edited(|tree| {
            for organization in group(tree, &["Application"]).groups.values_mut() {
                edit_msp(organization, |msp| msp.fabric_node_ous = Some(units.clone()));
            }
        })
    };
    assert_eq!(verdict(&model, &with(&model, "peer")), Ok(String::new()));
    let renamed = with(&model, "peers");
    let said = verdict(&model, &renamed).unwrap();
    assert!(said.contains("the OU \"peers\" and not \"peer\""), "{said}");
    model.config = renamed;
    assert_eq!(verdict(&model, &model.config), Ok(String::new()), "it may be meant");
}

/// Adds an orderer organisation that lacks the consenters' TLS authority, and sets the endpoints of both.
fn with_second(model: &Model, of_first: &[String], of_second: &[String]) -> ChannelConfig {
    model.edited(|tree| {
        let root = &model.authorities[3].pem;
        add_organization(tree, SECOND, root);
        edit_msp(group(tree, &["Orderer", SECOND]), |msp| msp.tls_root_certs = vec![root.clone()]);
        set_endpoints(tree, FIRST[1], of_first).unwrap();
        set_endpoints(tree, SECOND, of_second).unwrap();
    })
}

fn set_capability(group: &mut Group, name: &str) {
    let capabilities = Capabilities { capabilities: [(name.to_owned(), Capability {})].into() };
    group.values.get_mut("Capabilities").unwrap().value = capabilities.encode_to_vec().into();
}

fn set_family(organization: &mut Group, family: &str) {
    let crypto = FabricCryptoConfig { signature_hash_family: family.to_owned(), ..FabricCryptoConfig::default() };
    edit_msp(organization, |msp| msp.crypto_config = Some(crypto));
}

/// The warnings of an update, or its refusal.
fn verdict(model: &Model, next: &ChannelConfig) -> Result<String, String> {
    allowlist::check_change(model.config.bundle(), next.bundle()).map_err(|why| why.to_string())?;
    model.judge(next, &model.all_signers()).map(|warnings| warnings.join("\n")).map_err(|why| why.to_string())
}

fn refusal(model: &Model, next: &ChannelConfig) -> String {
    verdict(model, next).unwrap_err()
}

fn at_genesis(config: &ChannelConfig) -> Result<(), String> {
    guard::check_genesis(config, Known { signers: &Signers::default(), settings: &GroupSettings::default() })
}

fn warnings(config: &ChannelConfig) -> String {
    guard::warnings(config, Known { signers: &Signers::default(), settings: &GroupSettings::default() }).join("\n")
}
