//! Sources that are forged, forked, pruned or found late. No node runs: the test signs the blocks.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use block_store::ledger::{Ledger, LedgerError};
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader};
use fabric_proto::metadata::{block_metadata, metadata_value, ordered_by};
use frontend_shim::identity::local_msp::LocalMsp;
use integration::material::ORDERER_MSP_ID;
use orderer_node::execution::signer::{BlockSigner, SignatureStyle};
use prost::Message as _;

use crate::faults::operators::{Recovery, joining};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn only_one_certified_chain_is_gathered_and_signers_start_over_when_a_higher_one_turns_up() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let chain = chain_up_to(&orderers, 4);
    let files = |name: &str, blocks: &[Block]| {
        let dir = orderers.file(name);
        fs::create_dir_all(format!("{dir}/{CHANNEL}")).unwrap();
        for block in blocks {
            let number = block.header.as_ref().unwrap().number;
            fs::write(format!("{dir}/{CHANNEL}/{number}.block"), block.encode_to_vec()).unwrap();
        }
        format!("--blocks {dir}")
    };
    let pruned = orderers.file("pruned");
    let ledger = Ledger::open(format!("{pruned}/{CHANNEL}").as_ref()).unwrap();
    for (number, block) in (0..4).zip(&chain) {
        ledger.append(number, block.encode_to_vec().into()).unwrap();
        ledger.certify(number, block.metadata.as_ref().unwrap().metadata[0].clone()).unwrap();
    }
    ledger.prune(2, b"{}").unwrap();
    drop(ledger);

    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let said = recovery.take(&orderers, "gather", 1, &format!("{join} --ledgers {pruned}"));
    assert!(said.contains("the certified chain ends with block 3"), "{said}");
    let mut later = chain[0].clone();
    later.header.as_mut().unwrap().number = 1;
    later.metadata = Some(block_metadata(1, ordered_by(1), Vec::new()));
    fs::write(orderers.file("later.block"), later.encode_to_vec()).unwrap();
    recovery.is_refused(
        &orderers,
        "gather",
        4,
        &joining(orderers.file("later.block")),
        "only the genesis block can vouch",
    );
    for link in ["lock", "ledger/link"].map(|name| recovery.folder.join(CHANNEL).join(name)) {
        drop(fs::remove_file(&link));
        std::os::unix::fs::symlink(orderers.file("elsewhere"), &link).unwrap();
        recovery.is_refused(&orderers, "gather", 1, "", "is a symbolic link");
        fs::remove_file(link).unwrap();
    }
    let forged = files("forged", &[after(&orderers, &chain[3], 2)]);
    recovery.is_refused(&orderers, "gather", 1, &forged, "the signatures do not satisfy");
    let other = after(&orderers, &chain[2], 3);
    let [ours, theirs] = [&chain[3], &other].map(|block| hex::encode(block.header.as_ref().unwrap().hash()));
    let both = format!("two chains differ at block 3: it has the hash {ours} here and {theirs} there");
    let longer = after(&orderers, &other, 3);
    for source in [files("as-long", &[other]), files("longer", &[longer])] {
        recovery.is_refused(&orderers, "gather", 1, &source, &both);
    }

    ["authorise", "propose", "sign"].into_iter().for_each(|step| drop(recovery.take(&orderers, step, 1, "")));
    recovery.take(&orderers, "gather", 2, &format!("{join} {}", files("late", &chain[4..])));
    recovery.is_refused(&orderers, "sign", 2, "", "knows another block 4");
    recovery.take(&orderers, "gather", 3, &join);
    recovery.take(&orderers, "propose", 2, "");
    (1..=3).for_each(|id| drop(recovery.take(&orderers, "sign", id, "")));
    assert!(recovery.take(&orderers, "apply", 1, "").contains("stored recovery block 5"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_source_is_never_changed_and_is_refused_if_it_holds_something_else() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let source = orderers.file("source");
    let dir = PathBuf::from(&source).join(CHANNEL);
    let [ledgers, blocks] = ["--ledgers", "--blocks"].map(|option| format!("{join} {option} {source}"));
    let is_refused = |options: &str, words: &str| recovery.is_refused(&orderers, "gather", 1, options, words);
    let contents = || -> BTreeMap<_, _> {
        let paths = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    };

    fs::create_dir_all(&dir).unwrap();
    is_refused(&ledgers, "holds no ledger");
    for (name, of_ledgers, of_blocks) in [
        ("blockfile_000000", "holds Fabric's block files", "holds Fabric's block files"),
        ("newest.block", "holds no ledger", "holds no file named NUMBER.block"),
    ] {
        fs::write(dir.join(name), &orderers.genesis).unwrap();
        is_refused(&ledgers, of_ledgers);
        is_refused(&blocks, of_blocks);
        assert_eq!(contents().into_keys().collect::<Vec<_>>(), [dir.join(name)]);
        fs::remove_file(dir.join(name)).unwrap();
    }
    assert!(!recovery.folder.join(CHANNEL).join("update.pb").exists());

    // An archive to which nothing was written yet, and a ledger without blocks, are what they claim to be.
    recovery.take(&orderers, "gather", 1, &blocks);
    drop(Ledger::open(&dir).unwrap());
    fs::remove_file(dir.join("lock")).unwrap();
    // An opening for writing would cut this off as a torn tail.
    let segment = dir.join("blocks-000000.seg");
    fs::write(&segment, [fs::read(&segment).unwrap(), vec![1; 3]].concat()).unwrap();
    let before = contents();
    let said = recovery.take(&orderers, "gather", 1, &ledgers);
    assert!(said.contains(&format!("{} has height 0", dir.display())), "{said}");
    assert_eq!(contents(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_is_read_later_gives_the_block_that_is_damaged_in_an_earlier_one() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let source = orderers.file("source");
    let backup = damaged_segment(
        &orderers,
        &chain_up_to(&orderers, 4),
        &PathBuf::from(&source).join(CHANNEL).join("blocks-000000.seg"),
    );
    let damaged = format!("{join} --ledgers {source}");
    recovery.is_refused(&orderers, "gather", 1, &damaged, "its block 2 is damaged: name a source");
    let said = recovery.take(&orderers, "gather", 1, &format!("{damaged} --ledgers {backup}"));
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_may_have_lost_any_block_that_another_one_has() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (chain, join) = (chain_up_to(&orderers, 4), joining(orderers.file("genesis.block")));
    let [whole, newest, pruned, archive, holed] =
        ["whole", "newest", "pruned", "archive", "holed"].map(|name| orderers.file(name));
    drop(write_ledger(&whole, &chain, Ledger::sync));
    // A closed segment has an index, so only a read finds its damage.
    drop(write_ledger(&newest, &chain, Ledger::close_segment));
    destroy(format!("{newest}/{CHANNEL}/blocks-000004.seg"), &chain[4]);
    write_ledger(&pruned, &chain, Ledger::close_segment).prune(3, b"{}").unwrap();
    destroy(format!("{pruned}/{CHANNEL}/pruned"), &chain[2]);
    for dir in [&archive, &holed] {
        fs::create_dir_all(format!("{dir}/{CHANNEL}")).unwrap();
        for (number, block) in chain.iter().enumerate() {
            fs::write(format!("{dir}/{CHANNEL}/{number}.block"), block.encode_to_vec()).unwrap();
        }
    }
    fs::remove_file(format!("{holed}/{CHANNEL}/2.block")).unwrap();
    fs::write(format!("{holed}/{CHANNEL}/4.block"), [0xff; 8]).unwrap();

    for (id, damaged, words, other) in [
        (1, format!("--ledgers {newest}"), "its block 4 is damaged", format!("--ledgers {whole}")),
        (2, format!("--ledgers {pruned}"), "it lacks block 2", format!("--ledgers {whole}")),
        (3, format!("--blocks {holed}"), "it lacks block 2", format!("--blocks {archive}")),
    ] {
        let [alone, together] = ["alone", "together"].map(|name| Recovery::new(&orderers, &format!("{name}-{id}")));
        alone.is_refused(&orderers, "gather", id, &format!("{join} {damaged}"), words);
        let said = together.take(&orderers, "gather", id, &format!("{join} {damaged} {other}"));
        assert!(said.contains("the certified chain ends with block 4"), "{damaged}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_file_may_be_damaged_in_any_part_if_another_source_has_the_block() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 5);
    let other_data = Block { data: chain[1].data.clone(), ..chain[2].clone() };
    let other_signatures = Block { metadata: chain[1].metadata.clone(), ..chain[3].clone() };
    // Each archive ends with its damaged file, which is read both to copy it and to compare it.
    let mut damaged = Vec::new();
    for (number, bytes) in [
        (1, Some(Vec::new())),
        (2, Some(other_data.encode_to_vec())),
        (3, Some(other_signatures.encode_to_vec())),
        (4, None),
    ] {
        damaged.push(archive_source(&orderers, &chain[..=number]));
        let file = format!("{}/{CHANNEL}/{number}.block", orderers.file(&format!("below-{}", number + 1)));
        fs::remove_file(&file).unwrap();
        // A folder stands for a file that the disk cannot read.
        bytes.map_or_else(|| fs::create_dir(&file), |bytes| fs::write(&file, bytes)).unwrap();
        let alone = format!("{join} {}", damaged[number - 1]);
        recovery.is_refused(&orderers, "gather", 1, &alone, &format!("its block {number} is damaged"));
    }
    let sources = format!("{join} {} {}", damaged.join(" "), archive_source(&orderers, &chain));
    let said = recovery.take(&orderers, "gather", 2, &sources);
    assert!(said.contains("the certified chain ends with block 5"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_whose_last_file_has_another_header_is_refused_with_the_file_and_the_remedy() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 4);
    let sources = format!("{join} {} {}", archive_source(&orderers, &chain[..4]), archive_source(&orderers, &chain));
    let file = format!("{}/{CHANNEL}/3.block", orderers.file("below-4"));
    let mut unlinked = chain[3].clone();
    unlinked.header.as_mut().unwrap().previous_hash = vec![0; 32].into();
    for (block, why) in [
        (&unlinked, "the previous hash is not the hash of the previous header"),
        (&chain[2], "block number 2 where 3 is expected"),
    ] {
        fs::write(&file, block.encode_to_vec()).unwrap();
        let words = format!("{file} does not fit this chain (block 3: {why}): move that file out of the archive");
        recovery.is_refused(&orderers, "gather", 1, &sources, &words);
    }
    fs::remove_file(&file).unwrap();
    let said = recovery.take(&orderers, "gather", 1, &sources);
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_that_an_archive_cannot_give_is_named_once_before_the_gap_is_skipped() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (chain, join) = (chain_up_to(&orderers, 6), joining(orderers.file("genesis.block")));
    let sources = format!("{join} {} {}", pruned_source(&orderers, &chain, 5), archive_source(&orderers, &chain[..5]));
    let dir = format!("{}/{CHANNEL}", orderers.file("below-5"));
    let is_named = |id: u16, words: &str| {
        let said = Recovery::new(&orderers, &format!("recovery-{id}")).take(&orderers, "gather", id, &sources);
        let (before, _) = said.split_once("now begins at block 5").expect(&said);
        assert_eq!(before.matches(&format!("{dir} {words}")).count(), 1, "{said}");
    };
    fs::write(format!("{dir}/2.block"), b"").unwrap();
    is_named(1, "has a damaged block 2");
    fs::remove_file(format!("{dir}/2.block")).unwrap();
    is_named(2, "lacks block 2");
    // No block is read from it now.
    fs::remove_file(format!("{dir}/1.block")).unwrap();
    is_named(3, "lacks block 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_archive_file_is_named_once_even_if_a_later_source_gives_the_block() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 4);
    let sources = format!("{join} {} {}", archive_source(&orderers, &chain), archive_source(&orderers, &chain[..3]));
    let dir = format!("{}/{CHANNEL}", orderers.file("below-5"));
    fs::write(format!("{dir}/2.block"), b"").unwrap();
    let said = recovery.take(&orderers, "gather", 1, &sources);
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
    assert_eq!(said.matches(&format!("{dir} has a damaged block 2")).count(), 1, "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_newest_block_does_not_hide_that_a_source_has_another_chain() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let (whole, forked, other) = (orderers.file("whole"), orderers.file("forked"), chain_up_to(&orderers, 2));
    drop(write_ledger(&whole, &chain_up_to(&orderers, 2), Ledger::sync));
    drop(write_ledger(&forked, &other, Ledger::close_segment));
    destroy(format!("{forked}/{CHANNEL}/blocks-000002.seg"), &other[2]);
    let sources = format!("{join} --ledgers {whole} --ledgers {forked}");
    recovery.is_refused(&orderers, "gather", 1, &sources, "two chains differ at block 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_whose_end_is_destroyed_is_named_even_if_another_one_has_more() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let (whole, cut, chain) = (orderers.file("whole"), orderers.file("cut"), chain_up_to(&orderers, 4));
    drop(write_ledger(&whole, &chain, Ledger::sync));
    drop(write_ledger(&cut, &chain, Ledger::sync));
    destroy(format!("{cut}/{CHANNEL}/blocks-000000.seg"), &chain[4]);
    let said = recovery.take(&orderers, "gather", 1, &format!("{join} --ledgers {cut}"));
    assert!(said.contains("is damaged at its end, and may have had blocks from 4 on"), "{said}");
    let said = recovery.take(&orderers, "gather", 1, &format!("{join} --ledgers {cut} --ledgers {whole}"));
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
    assert!(said.contains("is damaged at its end, and may have had blocks from 5 on"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_torn_tail_of_a_source_is_no_damage() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let (torn, chain) = (orderers.file("torn"), chain_up_to(&orderers, 4));
    drop(write_ledger(&torn, &chain, Ledger::sync));
    let segment = format!("{torn}/{CHANNEL}/blocks-000000.seg");
    fs::write(&segment, [fs::read(&segment).unwrap(), vec![1; 200]].concat()).unwrap();
    let said = recovery.take(&orderers, "gather", 1, &format!("{join} --ledgers {torn}"));
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
    assert!(!said.contains("is damaged at its end"), "{said}");
    assert!(said.contains(&format!("{torn}/{CHANNEL}: its last 200 bytes are no block")), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_that_was_cut_short_is_named_and_a_whole_one_is_not() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let ([cut, synced, closed], chain) =
        (["cut", "synced", "closed"].map(|it| orderers.file(it)), chain_up_to(&orderers, 4));
    drop(write_ledger(&cut, &chain, Ledger::sync));
    let segment = format!("{cut}/{CHANNEL}/blocks-000000.seg");
    let (bytes, entry) = (fs::read(&segment).unwrap(), &chain[3].entries()[0]);
    let at = bytes.windows(entry.len()).position(|window| window == &entry[..]).unwrap();
    fs::write(&segment, &bytes[..at]).unwrap();
    // Its name sorts behind that of the last segment.
    fs::write(format!("{cut}/{CHANNEL}/{SET_ASIDE}"), &bytes[..at]).unwrap();
    let said = recovery.take(&orderers, "gather", 1, &format!("{join} --ledgers {cut}"));
    assert!(said.contains("the certified chain ends with block 2"), "{said}");
    assert!(said.contains("in a copy that was cut short"), "{said}");

    drop(write_ledger(&synced, &chain, Ledger::sync));
    drop(write_ledger(&closed, &chain, Ledger::close_segment));
    let whole = format!("--ledgers {synced} --ledgers {closed} {}", pruned_source(&orderers, &chain, 3));
    let said = recovery.take(&orderers, "gather", 1, &whole);
    assert!(!said.contains("bytes are no block"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_is_read_without_its_genesis_block_an_index_and_the_head_of_a_segment() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let (source, chain) = (orderers.file("source"), chain_up_to(&orderers, 4));
    drop(write_ledger(&source, &chain, Ledger::close_segment));
    destroy(format!("{source}/{CHANNEL}/blocks-000000.seg"), &chain[0]);
    for file in ["blocks-000001.idx", "blocks-000002.seg"].map(|name| format!("{source}/{CHANNEL}/{name}")) {
        let mut bytes = fs::read(&file).unwrap();
        bytes[..16].fill(0xff);
        fs::write(&file, bytes).unwrap();
    }
    let said = recovery.take(&orderers, "gather", 1, &format!("{join} --ledgers {source}"));
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_takes_back_the_blocks_that_it_has_set_aside_once_a_source_has_filled_the_gap() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    recovery.take(&orderers, "gather", 1, &join);
    let backup = damaged_segment(
        &orderers,
        &chain_up_to(&orderers, 4),
        &orderers.data(1).join("ledger").join(CHANNEL).join(SET_ASIDE),
    );
    let said = recovery.take(&orderers, "gather", 1, &format!("--ledgers {backup}"));
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_a_source_has_set_aside_behind_a_gap_are_named_until_they_are_gathered() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let source = orderers.file("source");
    let file = PathBuf::from(&source).join(CHANNEL).join(SET_ASIDE);
    let backup = damaged_segment(&orderers, &chain_up_to(&orderers, 4), &file);
    let sources = format!("{join} --ledgers {source} --ledgers {backup}");
    let said = recovery.take(&orderers, "gather", 1, &sources);
    assert!(said.contains("has blocks up to 4 in its damaged-* files") && said.contains("has block 2,"), "{said}");

    fs::copy(&file, PathBuf::from(&backup).join(CHANNEL).join(SET_ASIDE)).unwrap();
    let said = recovery.take(&orderers, "gather", 1, &sources);
    assert!(said.contains("the certified chain ends with block 4"), "{said}");
    assert!(!said.contains("in its damaged-* files"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pruned_source_is_read_again_once_the_blocks_that_a_node_takes_back_reach_it() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    recovery.take(&orderers, "gather", 1, &join);
    // The backup gives block 2, the node's own file blocks 3 and 4, and the pruned source the rest.
    let (chain, pruned) = (chain_up_to(&orderers, 6), orderers.file("pruned"));
    let backup = damaged_segment(&orderers, &chain, &orderers.data(1).join("ledger").join(CHANNEL).join(SET_ASIDE));
    write_ledger(&pruned, &chain, Ledger::sync).prune(5, b"{}").unwrap();
    recovery.is_refused(&orderers, "gather", 1, &format!("--ledgers {pruned}"), "it lacks block 2");
    let said = recovery.take(&orderers, "gather", 1, &format!("--ledgers {pruned} --ledgers {backup}"));
    assert!(said.contains("the certified chain ends with block 6"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_node_keeps_the_longest_history_that_its_sources_have_and_warns_if_that_is_pruned() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 6);
    let [from_3, from_5] = [3, 5].map(|first| pruned_source(&orderers, &chain, first));
    let [below_2, below_5] = [2, 5].map(|end| archive_source(&orderers, &chain[..end]));

    // The first node leaves a pruned ledger in the folder. The last one's archive does not reach any other source.
    for (id, sources, first) in [(1, from_5, 5), (2, below_5, 0), (3, from_3, 3), (4, below_2, 5)] {
        let said = recovery.take(&orderers, "gather", id, &format!("{join} {sources}"));
        assert!(said.contains("the certified chain ends with block 6"), "{said}");
        let ledger = Ledger::open(&orderers.data(id).join("ledger").join(CHANNEL)).unwrap();
        assert_eq!(ledger.first(), first, "{said}");
        assert_eq!(said.contains(&format!("now begins at block {first}")), first > 0, "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gather_that_has_failed_before_it_skipped_a_gap_is_repeated_with_the_same_archive() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 6);
    recovery.take(&orderers, "gather", 1, &format!("{join} {}", pruned_source(&orderers, &chain, 5)));
    let (archive, down) = (archive_source(&orderers, &chain[..3]), format!("--orderer {}", orderers.address(4)));
    recovery.is_refused(&orderers, "gather", 2, &format!("{join} {archive} {down}"), "has height 3");
    let said = recovery.take(&orderers, "gather", 2, &archive);
    assert!(said.contains("this node has height 3") && said.contains("now begins at block 5"), "{said}");
    assert!(said.contains("the certified chain ends with block 6"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_told_to_give_the_genesis_block_skips_the_gap_with_it() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, chain) = (Recovery::new(&orderers, "recovery"), chain_up_to(&orderers, 6));
    let mut later = chain[0].clone();
    later.header.as_mut().unwrap().number = 4;
    later.metadata = Some(block_metadata(4, ordered_by(1), Vec::new()));
    fs::write(orderers.file("later.block"), later.encode_to_vec()).unwrap();
    let sources = format!("{} {}", pruned_source(&orderers, &chain, 5), archive_source(&orderers, &chain[..3]));
    let [later, genesis] = ["later.block", "genesis.block"].map(|name| joining(orderers.file(name)) + &sources);
    recovery.is_refused(&orderers, "gather", 1, &later, "give the genesis block with --join");
    fs::remove_file(orderers.data(1).join(format!("joined/{CHANNEL}.block"))).unwrap();
    let said = recovery.take(&orderers, "gather", 1, &genesis);
    assert!(said.contains("the certified chain ends with block 6"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_skips_no_gap_while_it_has_a_block_that_no_named_source_has() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 6);
    let (pruned, archive) = (pruned_source(&orderers, &chain, 5), archive_source(&orderers, &chain[..4]));
    // The folder has all of the node's blocks from now on, which is not enough.
    recovery.take(&orderers, "gather", 1, &format!("{join} {archive}"));
    let unsigned = Block { metadata: None, ..chain[2].clone() };
    fs::write(format!("{}/{CHANNEL}/2.block", orderers.file("below-4")), unsigned.encode_to_vec()).unwrap();
    for other in [String::new(), archive_source(&orderers, &chain[..3]), archive] {
        recovery.is_refused(&orderers, "gather", 1, &format!("{pruned} {other}"), "it lacks block 4");
    }
    recovery.is_refused(&orderers, "gather", 1, &pruned, "move the shorter ledger away, and keep it");
    let ledger = Ledger::open(&orderers.data(1).join("ledger").join(CHANNEL)).unwrap();
    assert_eq!((ledger.first(), ledger.certified_height()), (0, 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pruned_source_that_lacks_a_gathered_config_block_does_not_replace_the_chain() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let mut chain = chain_up_to(&orderers, 0);
    chain.push(with_entry(&orderers, &chain[0], 3, chain[0].entries()[0].clone(), 1));
    chain.push(with_entry(&orderers, &chain[1], 3, orderers.user.transaction_of_size(10), 1));
    // It keeps blocks 0 and 4, so none of its blocks shows another hash.
    let abandoned = pruned_source(&orderers, &chain_up_to(&orderers, 6), 5);

    let sources = format!("{join} {} {abandoned}", archive_source(&orderers, &chain));
    recovery.is_refused(&orderers, "gather", 1, &sources, "two chains differ: block 1 is a config block here");
    let ledger = Ledger::open(&orderers.data(1).join("ledger").join(CHANNEL)).unwrap();
    assert_eq!((ledger.first(), ledger.certified_height()), (0, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_join_block_needs_a_whole_source_and_a_join_block_that_is_not_used_is_named() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("config.block")));
    let mut chain = chain_up_to(&orderers, 0);
    chain.push(with_entry(&orderers, &chain[0], 3, chain[0].entries()[0].clone(), 1));
    for _ in 2..=5 {
        chain.push(with_entry(&orderers, chain.last().unwrap(), 3, orderers.user.transaction_of_size(10), 1));
    }
    fs::write(orderers.file("config.block"), chain[1].encode_to_vec()).unwrap();
    let pruned = pruned_source(&orderers, &chain, 4);
    let [short, whole] = [3, 4].map(|end| archive_source(&orderers, &chain[..end]));

    recovery.is_refused(&orderers, "gather", 1, &format!("{join} {pruned} {short}"), "only the genesis block can");
    let genesis = joining(orderers.file("genesis.block"));
    recovery.is_refused(&orderers, "gather", 1, &format!("{genesis} {pruned}"), "genesis.block is not used");
    let said = recovery.take(&orderers, "gather", 2, &format!("{join} {pruned} {whole}"));
    assert!(said.contains("the certified chain ends with block 5"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pruned_node_names_the_ledger_to_move_away_if_the_folder_ends_before_its_first_block() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    let chain = chain_up_to(&orderers, 6);
    let pruned = format!("{join} {}", pruned_source(&orderers, &chain, 5));
    Recovery::new(&orderers, "earlier").take(&orderers, "gather", 1, &pruned);
    recovery.take(&orderers, "gather", 2, &format!("{join} {}", archive_source(&orderers, &chain[..3])));

    let shared = recovery.folder.join(CHANNEL).join("ledger");
    recovery.is_refused(&orderers, "gather", 1, "", &format!("move {} away", shared.display()));
    fs::rename(&shared, orderers.file("away")).unwrap();
    recovery.take(&orderers, "gather", 1, "");
    let said = recovery.take(&orderers, "gather", 2, &archive_source(&orderers, &chain[..5]));
    assert!(said.contains("the certified chain ends with block 6"), "{said}");
}

/// The option that names a new ledger, which has this chain from block `first` on.
fn pruned_source(orderers: &Orderers, chain: &[Block], first: u64) -> String {
    let dir = orderers.file(&format!("from-{first}"));
    write_ledger(&dir, chain, Ledger::sync).prune(first, b"{}").unwrap();
    format!("--ledgers {dir}")
}

/// The option that names a new archive of these blocks, which begin with block 0.
fn archive_source(orderers: &Orderers, blocks: &[Block]) -> String {
    let dir = orderers.file(&format!("below-{}", blocks.len()));
    fs::create_dir_all(format!("{dir}/{CHANNEL}")).unwrap();
    for (number, block) in blocks.iter().enumerate() {
        fs::write(format!("{dir}/{CHANNEL}/{number}.block"), block.encode_to_vec()).unwrap();
    }
    format!("--blocks {dir}")
}

/// Writes a segment with blocks 0 to 4, of which block 2 is destroyed. Returns a source that has blocks 0 to 2.
fn damaged_segment(orderers: &Orderers, chain: &[Block], file: &Path) -> String {
    let (whole, backup) = (orderers.file("whole"), orderers.file("backup"));
    drop(write_ledger(&whole, &chain[..5], Ledger::sync));
    drop(write_ledger(&backup, &chain[..3], Ledger::sync));
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::copy(format!("{whole}/{CHANNEL}/blocks-000000.seg"), file).unwrap();
    destroy(file, &chain[2]);
    backup
}

fn chain_up_to(orderers: &Orderers, newest: u64) -> Vec<Block> {
    let mut chain = vec![Block::decode(orderers.genesis.clone()).unwrap()];
    (1..=newest).for_each(|_| chain.push(after(orderers, chain.last().unwrap(), 3)));
    chain
}

/// Each block is made durable, or damage would pass for a torn tail.
fn write_ledger(source: &str, chain: &[Block], make_durable: fn(&Ledger) -> Result<(), LedgerError>) -> Ledger {
    let ledger = Ledger::open(format!("{source}/{CHANNEL}").as_ref()).unwrap();
    for (number, block) in (0..).zip(chain) {
        ledger.append(number, block.encode_to_vec().into()).unwrap();
        ledger.certify(number, block.metadata.as_ref().unwrap().metadata[0].clone()).unwrap();
        make_durable(&ledger).unwrap();
    }
    ledger
}

fn destroy(file: impl AsRef<Path>, block: &Block) {
    let mut bytes = fs::read(&file).unwrap();
    let entry = &block.data.as_ref().unwrap().data[0];
    let at = bytes.windows(entry.len()).position(|window| window == &entry[..]).unwrap();
    bytes[at..at + entry.len()].fill(0xff);
    fs::write(&file, bytes).unwrap();
}

/// A new block after this one, which so many consenters have signed.
pub(super) fn after(orderers: &Orderers, block: &Block, signers: u32) -> Block {
    with_entry(orderers, block, signers, orderers.user.transaction_of_size(10), 0)
}

/// The same with this entry, and this number of its config block.
pub(super) fn with_entry(orderers: &Orderers, block: &Block, signers: u32, entry: Bytes, config: u64) -> Block {
    let (before, data) = (block.header.as_ref().unwrap(), vec![entry]);
    let (previous_hash, data_hash) = (before.hash().to_vec().into(), data_hash(&data).to_vec().into());
    let header = BlockHeader { number: before.number + 1, previous_hash, data_hash };
    let sign = |id: u32| {
        let msp = LocalMsp::load(&orderers.keys.orderer(id).join("msp"), ORDERER_MSP_ID).unwrap();
        let signer = BlockSigner::new(Arc::new(msp.identity().clone()));
        signer.sign(SignatureStyle::Identifier(id), &metadata_value(config, ordered_by(1)), &header.der()).unwrap()
    };
    let metadata = block_metadata(config, ordered_by(1), (1..=signers).map(sign).collect());
    Block { header: Some(header), data: Some(BlockData { data }), metadata: Some(metadata) }
}

const SET_ASIDE: &str = "damaged-0-blocks-000000.seg";
