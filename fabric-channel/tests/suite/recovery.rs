//! What a consenter signs outside consensus, and what it refuses.

use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::{BatchEdit, ConsenterSelector, remove_consenter, set_incarnation};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::consenter_set::is_same;
use fabric_channel::recovery::{ChainEnd, Memory, Proposal, Refusal, merge_tails};
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, ChannelHeader, Header, HeaderType, Payload, SignatureHeader};
use fabric_proto::metadata::{block_metadata, ordered_by};
use fabric_proto::{Envelope, canonical};
use prost::Message as _;

use crate::config_transactions::{open_channel, wrapped};
use crate::vectors::config;

/// A certified chain whose newest block is number 4.
fn certified() -> ChainEnd {
    ChainEnd { next: 5, previous_hash: [4; 32], last_config: 0, config: Arc::new(open_channel()) }
}

fn transaction(channel: &str, data: &'static str) -> Bytes {
    envelope_of(HeaderType::EndorserTransaction, channel, data.into())
}

fn envelope_of(header_type: HeaderType, channel: &str, data: Bytes) -> Bytes {
    let r#type = header_type.into();
    let channel_header = ChannelHeader { r#type, channel_id: channel.to_owned(), ..ChannelHeader::default() };
    let signer = SignatureHeader { creator: "creator".into(), nonce: "nonce".into() };
    let header = Header {
        channel_header: channel_header.encode_to_vec().into(),
        signature_header: signer.encode_to_vec().into(),
    };
    canonical::encode(&Payload { header: Some(header), data }.encode_to_vec(), b"signature")
}

fn ordinary(end: &ChainEnd, envelope: Bytes) -> Block {
    Block { metadata: Some(block_metadata(end.last_config, ordered_by(9), Vec::new())), ..end.recovery_block(envelope) }
}

fn config_block(end: &ChainEnd, edit: impl FnOnce(&mut ConfigTree)) -> Block {
    let mut desired = end.config.bundle().tree().clone();
    edit(&mut desired);
    let update = UpdateDraft::new(end.config.bundle(), &desired).unwrap().envelope();
    end.recovery_block(wrapped(&end.config, &Envelope::decode(update).unwrap()))
}

/// A tail with one block for each of these texts, and a recovery block.
fn blocks(mut end: ChainEnd, tail: &[&'static str]) -> Vec<Block> {
    let mut blocks = Vec::new();
    for data in tail {
        blocks.push(ordinary(&end, transaction("bftch", data)));
        end.extend(blocks.last().unwrap()).unwrap();
    }
    blocks.push(config_block(&end, |tree| set_incarnation(tree, end.next_incarnation().unwrap()).unwrap()));
    blocks
}

fn proposal(end: ChainEnd, tail: &[&'static str]) -> Proposal {
    Proposal::check(end.clone(), blocks(end, tail)).unwrap()
}

#[test]
fn each_recovery_leads_to_another_group_with_one_mark() {
    let first = proposal(certified(), &["a"]).end().clone();
    let second = proposal(first.clone(), &[]).end().clone();
    assert_eq!((first.next, first.last_config, second.last_config), (7, 6, 7));
    assert!(!is_same(&certified().config, &first.config) && !is_same(&first.config, &second.config));
    let names: Vec<_> = second.config.orderer_capabilities().names().collect();
    assert_eq!(names, ["MOD_SMART_INCARNATION_2", "V2_0"]);
}

#[test]
fn a_proposal_that_no_group_could_have_ordered_is_refused() {
    let (end, good) = (certified(), blocks(certified(), &["a", "b"]));
    let why = |blocks: &[Block]| Proposal::check(end.clone(), blocks.to_vec()).unwrap_err().to_string();
    assert!(why(&[]).contains("no recovery block") && why(&good[..2]).contains("no recovery block"));
    let batch = BatchEdit { max_message_count: Some(77), ..BatchEdit::default() };
    assert!(why(&[config_block(&end, |tree| batch.apply(tree).unwrap())]).contains("no recovery block"));
    assert!(why(&good[1..]).starts_with("block 5: its header does not fit"));
    assert!(why(&[Block { data: good[1].data.clone(), ..good[0].clone() }]).contains("its header does not fit"));
    assert!(why(&[ordinary(&end, transaction("other", "a"))]).contains("does not belong there"));
    let update = envelope_of(HeaderType::ConfigUpdate, "bftch", Bytes::new());
    assert!(why(&[ordinary(&end, update)]).contains("does not belong there"));
    // A channel whose policies ask for signatures.
    let mut strict = ChainEnd { config: Arc::new(config("bft/genesis")), ..certified() };
    assert!(strict.extend(&good[0]).is_err() && strict.extend(&blocks(certified(), &[])[0]).is_err());
}

#[test]
fn one_of_two_consenters_may_leave_in_the_tail_but_not_in_the_recovery_block() {
    let remove = |tree: &mut ConfigTree, id| remove_consenter(tree, &ConsenterSelector::Id(id)).unwrap();
    let mut two = certified();
    for id in [4, 3] {
        two.extend(&config_block(&two, |tree| remove(tree, id))).unwrap();
    }
    let (removal, mut one) = (config_block(&two, |tree| remove(tree, 2)), two.clone());
    one.extend(&removal).unwrap();
    Proposal::check(two.clone(), [vec![removal], blocks(one, &[])].concat()).unwrap();

    let alone = config_block(&two, |tree| {
        remove(tree, 2);
        set_incarnation(tree, two.next_incarnation().unwrap()).unwrap();
    });
    assert!(Proposal::check(two, vec![alone]).unwrap_err().to_string().contains("keeps 1 of 2 consenters"));
}

#[test]
fn a_tail_block_is_no_larger_than_the_group_would_cut_it() {
    let extend = |count: u32, bytes: u32| {
        let entry = envelope_of(HeaderType::EndorserTransaction, "bftch", vec![0; bytes as usize].into());
        let (mut block, data) = (ordinary(&certified(), Bytes::new()), vec![entry; count as usize]);
        block.header.as_mut().unwrap().data_hash = data_hash(&data).to_vec().into();
        certified().extend(&Block { data: Some(BlockData { data }), ..block }).map_err(|flaw| flaw.why)
    };
    let (size, exceeds) = (certified().config.batch_size(), Err("it exceeds the batch size of the channel".to_owned()));
    assert_eq!((extend(size.max_message_count, 1), extend(1, size.preferred_max_bytes)), (Ok(()), Ok(())));
    assert_eq!(extend(size.max_message_count + 1, 1), exceeds);
    assert_eq!(extend(2, size.preferred_max_bytes / 2), exceeds);
}

#[test]
fn what_is_signed_by_hand_names_no_instance_whatever_the_proposal_says() {
    let proposal = proposal(certified(), &["a"]);
    let metadata: Vec<_> = proposal.blocks().iter().map(|it| it.block.metadata.clone().unwrap()).collect();
    assert_eq!(metadata, [0, 6].map(|last_config| block_metadata(last_config, ordered_by(0), Vec::new())));
}

#[test]
fn a_node_signs_only_what_continues_all_that_it_holds() {
    let (proposal, other) = (proposal(certified(), &["a"]), blocks(certified(), &["b"]));
    let consent = |held: &[(u64, [u8; 32])]| proposal.consent(&Memory { held: held.to_vec(), ..Memory::default() });
    assert_eq!(consent(&[(4, [4; 32]), (5, proposal.blocks()[0].header.hash())]), Ok(()));
    assert_eq!(consent(&[(5, other[0].header.as_ref().unwrap().hash())]), Err(Refusal::Other(5)));
    assert_eq!(consent(&[(6, [6; 32])]), Err(Refusal::Other(6)));
    assert_eq!(consent(&[(7, [7; 32])]), Err(Refusal::Later(7)));
    assert_eq!(proposal.consent(&Memory { has_seen_move: true, ..Memory::default() }), Err(Refusal::Moved));
}

#[test]
fn a_node_starts_over_only_after_a_certified_block_that_it_need_not_sign() {
    let signed = proposal(certified(), &[]);
    let memory = Memory { signed: signed.links().collect(), ..Memory::default() };
    assert_eq!(signed.consent(&memory), Ok(()));
    let longer = proposal(certified(), &["a"]);
    assert_eq!(longer.consent(&memory), Err(Refusal::Signed(5)));
    let mut higher = certified();
    higher.extend(&longer.blocks()[0].block).unwrap();
    assert_eq!(proposal(higher, &[]).consent(&memory), Ok(()));
}

#[test]
fn tails_are_joined_unless_they_differ_beyond_the_certified_chain() {
    let (long, other) = (blocks(certified(), &["a", "b"]), blocks(certified(), &["c"]));
    assert_eq!(merge_tails(5, [&long[..1], &long[..2]].concat()), Ok(long[..2].to_vec()));
    let differing = [&long[..2], &other[..1]].concat();
    assert_eq!(merge_tails(5, differing.clone()), Err(5));
    assert_eq!(merge_tails(6, differing), Ok(long[1..2].to_vec()));
}
