//! A stored configuration with certificates that only Fabric reads.

use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Known};
use fabric_channel::config_transaction::EnvelopeSigner as _;
use mod_smart::settings::GroupSettings;

use super::certificates::{Draft, Issued};
use super::channel::{Channel, Guard, ODD_GROUP, Step};
use super::oddities::oddity;
use super::policies::{ADMIN, one, role};
use super::verdicts::{assert_refusal, listing};
use crate::channels::guard::edits::{edit_msp, edit_raft, group, node_ous};
use crate::channels::guard::model::Kind;

#[test]
fn an_authority_that_cannot_be_read_certifies_nobody_and_can_be_removed() {
    for name in ["a key of ML-DSA", "a bit string in the name", "a negative serial number"] {
        let mut channel = Channel::new(Kind::Raft);
        let root = Draft::authority().with(oddity(name)).self_signed();
        let intermediate = Draft::authority().signed_by(&root);
        let below = Draft::administrator().signed_by(&intermediate);
        let [adding, changing] = channel.guarded(Guard::new(one(role(ADMIN))), vec![channel.administrator.clone()]);
        let mut tree = channel.config.bundle().tree().clone();
        (adding.edit)(&mut tree);
        edit_msp(group(&mut tree, &ODD_GROUP), |msp| {
            msp.root_certs.push(root.pem.clone());
            msp.tls_root_certs.push(root.pem.clone());
            msp.intermediate_certs.push(intermediate.pem.clone());
            msp.admins.push(below.pem.clone());
        });
        channel.store(tree);

        assert!(channel.config.msps().deserialise(&below.creator()).is_err(), "{name}");
        let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
        assert!(guard::warnings(&channel.config, known).concat().contains("OddMSP: root certificate 1"), "{name}");
        assert_refusal(guard::check_genesis(&channel.config, known), Some("root certificate 1"), name);
        // Peers count this signer, so its signature could make a policy fail there.
        let signed = Step { signers: vec![channel.administrator.clone(), below], edit: changing.edit };
        assert_refusal(channel.order(&signed), Some("cannot read"), name);
        assert_refusal(channel.order(&Step { signers: vec![channel.administrator.clone()], ..signed }), None, name);
        assert_refusal(channel.order(&listing(&channel, &root, |msp| &mut msp.root_certs)), Some("not valid"), name);
        assert_refusal(channel.order(&channel.reset(|_| {})), None, name);
    }
}

#[test]
fn an_issuer_of_an_intermediate_that_cannot_be_read_has_no_signer_that_counts() {
    let mut channel = Channel::new(Kind::Raft);
    let intermediate = Draft::authority().with(Draft::set_ml_dsa_key).signed_by(&channel.root);
    let [adding, changing] = channel.guarded(Guard::new(one(role(ADMIN))), vec![channel.administrator.clone()]);
    let mut tree = channel.config.bundle().tree().clone();
    (adding.edit)(&mut tree);
    edit_msp(group(&mut tree, &ODD_GROUP), |msp| msp.intermediate_certs.push(intermediate.pem.clone()));
    channel.store(tree);
    assert_refusal(channel.order(&changing), Some("cannot read"), "peers find its issuer to be an inner authority");
}

#[test]
fn an_organisation_and_a_consenter_without_any_certificate_that_can_be_read_leave_the_rest_readable() {
    let mut channel = Channel::new(Kind::Raft);
    let Issued { pem, .. } = Draft::authority().with(Draft::set_ml_dsa_key).self_signed();
    let mut tree = channel.config.bundle().tree().clone();
    edit_msp(group(&mut tree, &ODD_GROUP), |msp| {
        (msp.root_certs, msp.fabric_node_ous) = (vec![pem.clone()], Some(node_ous("orderer", &pem)));
    });
    edit_raft(group(&mut tree, &["Orderer"]), |raft| {
        (raft.consenters[3].server_tls_cert, raft.consenters[3].client_tls_cert) = (pem.clone(), Bytes::new());
    });
    channel.store(tree);
    assert_eq!(block_store::group::ordering_group(&channel.config).unwrap().consenters().len(), 4);
    let removing = Step::new(|tree| edit_raft(group(tree, &["Orderer"]), |raft| raft.consenters.truncate(3)));
    assert_eq!(channel.order(&removing), Ok(()));
}
