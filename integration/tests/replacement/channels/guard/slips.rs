//! Values that Fabric's orderers take, and after which an organisation or the peers cannot go on.

use channel_life::Signers;
use channel_life::guard::{self, Known};
use fabric_channel::ChannelConfig;
use fabric_channel::config_tree::Group;
use fabric_proto::msp::FabricCryptoConfig;
use mod_smart::settings::GroupSettings;

use super::edits::{FIRST, edit_msp, group};
use super::model::{Kind, Model};

#[test]
fn a_consenter_counts_only_under_a_hash_family_with_which_its_signatures_verify() {
    for kind in [Kind::Bft, Kind::Raft] {
        let model = Model::new(kind);
        let signers = model.all_signers();
        for (family, works) in [("", true), ("SHA2", true), ("SHA3", false), ("SHA256", false), ("sha2", false)] {
            let next = model.edited(|tree| set_family(group(tree, &FIRST), family));
            assert_eq!(model.works(&next).is_ok(), works, "{family}");
            assert_eq!(model.judge(&next, &signers).is_ok(), works, "{family}");
            assert_eq!(guard::check_rule(&model.config, &next).is_ok(), works || kind == Kind::Raft, "{family}");
            let why = guard::signature_counts(&next, &signers, &next.consenters()[0]).err().unwrap_or_default();
            assert_eq!(why.contains("signature_hash_family"), !works, "{family}: {why}");
        }
    }
}

#[test]
fn a_hash_family_that_locks_an_application_out_is_refused_and_one_in_force_is_warned_of() {
    let mut model = Model::new(Kind::Bft);
    let sound = model.config.clone();
    let spoiled =
        model.edited(|tree| group(tree, &["Application"]).groups.values_mut().for_each(|it| set_family(it, "SHA3")));
    for said in [refusal(&model, &spoiled), at_genesis(&spoiled).unwrap_err(), warnings(&spoiled)] {
        assert!(said.contains("signature_hash_family to SHA2"), "{said}");
    }
    model.config = spoiled.clone();
    assert_eq!([verdict(&model, &spoiled), verdict(&model, &sound)], [Ok(String::new()), Ok(String::new())]);
}

fn set_family(organization: &mut Group, family: &str) {
    let crypto = FabricCryptoConfig { signature_hash_family: family.to_owned(), ..FabricCryptoConfig::default() };
    edit_msp(organization, |msp| msp.crypto_config = Some(crypto));
}

/// The warnings of an update, or its refusal.
fn verdict(model: &Model, next: &ChannelConfig) -> Result<String, String> {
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
