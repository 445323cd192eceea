//! A creator of an Idemix MSP is refused with the reason.

use std::assert_matches;

use fabric_channel::filters::{self, FilterReject, ReaderReject};
use fabric_channel::{ChannelConfig, serialise};
use fabric_proto::common::{ChannelHeader, ConfigGroup, ConfigValue, Header, Payload, SignatureHeader};
use fabric_proto::msp::MspConfig;
use fabric_proto::{Envelope, canonical};
use prost::Message as _;
use prost::encoding::bytes::encode as put_field;
use rcgen::KeyPair;

use crate::vectors::config;

/// A channel below capability V3_0 with the Idemix MSP `Anonymous`.
fn channel() -> ChannelConfig {
    let mut issuer_key = Vec::new();
    for attribute in ["OU", "Role", "EnrollmentID", "RevocationHandle"] {
        put_field(1, &attribute.as_bytes().to_vec(), &mut issuer_key);
        put_field(4, &Vec::new(), &mut issuer_key);
    }
    let revocation_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap().public_key_pem();
    let mut definition = Vec::new();
    for (number, content) in [(1, b"Anonymous".to_vec()), (2, issuer_key), (4, revocation_key.into_bytes())] {
        put_field(number, &content, &mut definition);
    }
    let value = MspConfig { r#type: 1, config: definition.into() }.encode_to_vec().into();
    let values = [("MSP".to_owned(), ConfigValue { value, ..ConfigValue::default() })].into();

    let plain = config("raft/genesis");
    let mut config = plain.bundle().config().clone();
    let root = config.channel_group.as_mut().unwrap();
    let application = root.groups.get_mut("Application").unwrap();
    application.groups.insert("Anonymous".to_owned(), ConfigGroup { values, ..ConfigGroup::default() });
    ChannelConfig::from_config(plain.channel_id().as_str(), &config).unwrap()
}

fn envelope_from(msp_id: &str) -> Envelope {
    let signature_header = SignatureHeader { creator: serialise(msp_id, b"a pseudonym"), ..Default::default() };
    let header = Header {
        channel_header: ChannelHeader { channel_id: "any".into(), ..Default::default() }.encode_to_vec().into(),
        signature_header: signature_header.encode_to_vec().into(),
    };
    let payload = Payload { header: Some(header), ..Default::default() };
    Envelope::decode(canonical::encode(&payload.encode_to_vec(), b"a proof")).unwrap()
}

#[test]
fn an_idemix_creator_gets_the_reason_before_fabrics_text_and_a_stranger_only_that_text() {
    let channel = channel();
    let (idemix, stranger) = (envelope_from("Anonymous"), envelope_from("Stranger"));
    let (refused, usual) =
        (filters::check(&channel, &idemix, None).unwrap_err(), filters::check(&channel, &stranger, None).unwrap_err());
    assert_matches!(&refused, FilterReject::NotAWriter(why) if why.idemix_msp() == Some("Anonymous"));
    assert!(usual.to_string().starts_with("implicit policy evaluation failed"), "{usual}");
    let reason = "this orderer does not verify Idemix identities, such as those of MSP \"Anonymous\"";
    assert_eq!(refused.to_string(), format!("{reason}; sign with an X.509 identity: {usual}"));

    let identity = &idemix.signature_header().unwrap().creator;
    let request = fabric_channel::SignedData { data: idemix.payload(), identity, signature: idemix.signature() };
    let refused = filters::check_reader(&channel, request).unwrap_err();
    assert_matches!(&refused, ReaderReject::NotAReader(why) if why.idemix_msp() == Some("Anonymous"));
}
