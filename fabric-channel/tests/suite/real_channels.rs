//! What the configurations of real channels say.

use std::time::Duration;

use fabric_channel::{BftOptions, ChannelConfig, ConsensusState, ConsensusType, LeaderRotation, MspVersion};

use crate::vectors::{block, config, verifier};

#[test]
fn bft_genesis_says_what_configtxgen_was_told() {
    let config = config("bft/genesis");
    assert_eq!(config.channel_id().as_str(), "bftch");
    assert_eq!(config.sequence(), 0);
    let names = |names: &mut dyn Iterator<Item = &str>| names.collect::<Vec<_>>().join(" ");
    assert_eq!(names(&mut config.bundle().capabilities().names()), "V3_0");
    assert_eq!(names(&mut config.bundle().application().unwrap().capabilities.names()), "V2_5");
    assert_eq!(config.batch_size().max_message_count, 10);
    assert_eq!(config.batch_size().absolute_max_bytes, 10 * 1024 * 1024);
    assert_eq!(config.batch_size().preferred_max_bytes, 2 * 1024 * 1024);
    assert_eq!(config.batch_timeout(), Duration::from_secs(2));
    assert_eq!(config.state(), ConsensusState::Normal);
    assert_eq!(config.orderer_addresses(), <[String; 0]>::default());
    let endpoints: Vec<&str> = config.endpoints().collect();
    assert_eq!(endpoints, ["127.0.0.1:7050", "127.0.0.1:7051", "127.0.0.1:7052", "127.0.0.1:7053"]);
    assert!(config.is_orderer_msp("OrdererMSP"));
    assert!(!config.is_orderer_msp("Org1MSP"));
    assert!(config.has_derived_block_policy());
}

#[test]
fn bft_options_are_typed() {
    let expected = BftOptions {
        request_batch_max_count: 0,
        request_batch_max_bytes: 0,
        request_batch_max_interval: Duration::from_millis(200),
        request_forward_timeout: Duration::from_secs(5),
        request_max_bytes: 0,
        leader_rotation: LeaderRotation::Unspecified,
        ..BftOptions::default()
    };
    assert_eq!(config("bft/genesis").consensus(), &ConsensusType::Bft { options: expected.clone() });
    assert_eq!(BftOptions::from_metadata(&expected.to_metadata()), Ok(expected));
}

#[test]
fn bft_consenters_are_pinned_by_their_identities() {
    let config = config("bft/genesis");
    let members = config.members();
    assert_eq!(members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 3, 4]);
    for (consenter, member) in config.consenters().iter().zip(&members) {
        assert_eq!(consenter.address(), format!("127.0.0.1:{}", 7049 + consenter.id));
        assert_eq!(consenter.msp_id.as_deref(), Some("OrdererMSP"));
        let identity = &consenter.identity.as_ref().unwrap().certificate;
        assert_eq!(identity.organizational_units(), ["orderer"]);
        assert_eq!(&member.pinned_key, identity.spki_der());
        assert_ne!(&member.pinned_key, consenter.server_tls_cert.spki_der());
        assert_eq!(config.consenter_by_identity_key(&member.pinned_key), Some(consenter));
        assert_eq!(config.consenter_by_tls_cert(&consenter.client_tls_cert), Some(consenter));
        assert_eq!(config.consenter(consenter.id), Some(consenter));
        assert!(config.consenter_by_tls_cert(identity).is_none(), "an identity is no TLS certificate");
    }
    assert!(config.consenter(5).is_none());
}

#[test]
fn msps_of_all_organizations_are_known() {
    let config = config("bft/genesis");
    let ids: Vec<&str> = config.msps().iter().map(|msp| msp.id()).collect();
    assert_eq!(ids, ["OrdererMSP", "Org1MSP", "Org2MSP"]);
    for msp in config.msps().iter() {
        assert_eq!(msp.version(), MspVersion::V3_0);
        assert_eq!((msp.roots().len(), msp.intermediates().len(), msp.admins().len()), (1, 0, 0));
        assert_eq!((msp.tls_roots().len(), msp.tls_intermediates().len()), (1, 0));
        assert!(msp.roots()[0].is_ca());
        assert!(msp.node_ous().is_enabled());
    }
    let orderers = config.msps().msp("OrdererMSP").unwrap();
    assert!(config.consenters().iter().all(|consenter| orderers.has_issued_tls(&consenter.server_tls_cert)));
    let organizations = &config.bundle().application().unwrap().organizations;
    assert_eq!(organizations["Org1"], "Org1MSP");
}

#[test]
fn raft_genesis_numbers_its_consenters_and_pins_their_tls_keys() {
    let config = config("raft/genesis");
    assert_eq!(config.channel_id().as_str(), "raftch");
    assert!(!config.has_bft_capability());
    assert!(!config.has_derived_block_policy());
    let ConsensusType::EtcdRaft { metadata } = config.consensus() else {
        panic!("type is {:?}", config.consensus());
    };
    assert_eq!(metadata.options.as_ref().unwrap().tick_interval, "500ms");
    let ids: Vec<u32> = config.consenters().iter().map(|consenter| consenter.id).collect();
    assert_eq!(ids, (1..=metadata.consenters.len() as u32).collect::<Vec<_>>());
    for consenter in config.consenters() {
        assert_eq!(consenter.identity, None);
        assert_eq!(consenter.msp_id.as_deref(), Some("OrdererMSP"));
        assert_eq!(consenter.pinned_key(), consenter.server_tls_cert.spki_der());
    }
}

#[test]
fn a_configuration_block_brings_the_next_configuration() {
    let before = config("bft/genesis");
    let after = config("bft/config_after");
    assert_eq!((before.sequence(), after.sequence()), (0, 1));
    assert_eq!(after.batch_size().max_message_count, 20);
    assert_eq!(before.members(), after.members());
    // Signed under the old configuration, as every configuration block is.
    verifier("bft/genesis").verify_block(&block("bft/config_after"), 13, None).unwrap();
}

#[test]
fn ordinary_blocks_are_no_configuration() {
    let error = ChannelConfig::from_block(&block("bft/block_1")).unwrap_err();
    assert!(error.to_string().starts_with("not a configuration block"), "{error}");
}
