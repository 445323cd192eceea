//! Tests of states that are cut by piece and take chunks from older files.

use std::assert_matches;

use mod_smart::checkpoint::{ChunkedState, Chunking, Snapshot};

use super::*;
use crate::checkpoint::file::Version;
use crate::checkpoint::retention::SCRUBBED_PER_SAVE;

const PIECE_BYTES: usize = 16 << 10;

/// A queue of 20 pieces that moves on by one with each instance, behind a piece that always changes.
fn queue(instance: u64) -> SharedCheckpoint {
    let pieces = (instance..instance + 20).map(|number| vec![number as u8; PIECE_BYTES].into());
    let pieces = [vec![instance as u8; 100].into()].into_iter().chain(pieces).collect();
    SharedCheckpoint { application: Snapshot { pieces, chunking: Chunking::ByPiece }, ..checkpoint(instance).into() }
}

fn whole(instance: u64) -> Checkpoint {
    Checkpoint { application: queue(instance).application.concat(), ..checkpoint(instance) }
}

/// Saves a state and makes it stable.
fn advance(store: &CheckpointStore, instance: u64) -> Result<Manifest, CheckpointError> {
    let manifest = store.save_shared(&queue(instance))?;
    store.keep_stable(&certificate_of(InstanceId(instance), &manifest))?;
    Ok(manifest)
}

fn advanced(last: u64) -> (MemDisk, CheckpointStore) {
    let disk = MemDisk::default();
    let (store, _) = open(&disk);
    (1..=last).for_each(|instance| drop(advance(&store, instance).unwrap()));
    (disk, store)
}

fn served(store: &CheckpointStore, instance: u64) -> Result<Vec<u8>, CheckpointError> {
    let chunks = (0..).map_while(|index| store.read_chunk(InstanceId(instance), index).transpose());
    Ok(chunks.collect::<Result<Vec<_>, _>>()?.concat())
}

fn joined(instance: u64) -> Bytes {
    join_state(&whole(instance).sessions, &whole(instance).application)
}

#[test]
fn the_chunks_of_a_later_state_are_found_after_a_restart_and_a_damaged_one_is_left_out() {
    let later = ChunkedState::new(&Bytes::new(), &queue(9).application, None).unwrap();
    let (digests, (disk, _)) = (later.manifest().digests().iter().copied().collect(), advanced(1));
    let (store, _) = open(&disk);
    let found = store.find_chunks(&digests);
    assert!(found.len() == 12 && found == later.find(&found.keys().copied().collect()));
    let mut bytes = disk.content(&state_name(1)).unwrap();
    let last_piece = bytes.len() - 100;
    bytes[last_piece] ^= 1;
    disk.open(&state_name(1)).unwrap().write_at(0, &bytes).unwrap();
    assert_eq!(store.find_chunks(&digests).len(), 11);
}

#[test]
fn the_initial_state_gives_its_chunks_to_a_transfer_until_another_is_saved() {
    let initial = queue(1).application;
    let cut = ChunkedState::new(&Bytes::new(), &initial, None).unwrap();
    let (digests, (store, _)) = (cut.manifest().digests().iter().copied().collect(), open(&MemDisk::default()));
    store.begin_with(initial.clone());
    let found = store.find_chunks(&digests);
    assert!(initial.pieces.iter().all(|piece| found.values().any(|chunk| chunk.as_ptr() == piece.as_ptr())));
    store.save(&whole(40)).unwrap();
    assert!(store.find_chunks(&digests).is_empty());
}

#[test]
fn a_state_that_is_opened_in_pieces_shares_them_with_the_next_transfer() {
    let (disk, _) = advanced(5);
    let (store, opened, pieces) = CheckpointStore::open_shared(Arc::new(disk), GROUP).unwrap();
    let newest = opened.newest.unwrap();
    assert_eq!((&pieces, newest.checkpoint.sessions), (&queue(5).application.pieces, queue(5).sessions));
    let found = store.find_chunks(&newest.manifest.digests().iter().copied().collect());
    assert!(pieces.iter().all(|piece| found.values().any(|chunk| chunk.as_ptr() == piece.as_ptr())));
}

#[test]
fn a_file_that_is_checked_in_blocks_is_checked_to_its_end() {
    let (disk, pieces) = (MemDisk::default(), (0..12).map(|number| vec![number; 200_000].into()).collect());
    let application = Snapshot { pieces, chunking: Chunking::ByPiece };
    open(&disk).0.save_shared(&SharedCheckpoint { application: application.clone(), ..queue(1) }).unwrap();
    assert!(open(&disk).1.newest.unwrap().checkpoint.application == application.concat());
    let mut bytes = disk.content(&state_name(1)).unwrap();
    let last = bytes.len() - 5;
    bytes[last] ^= 1;
    disk.plant(&state_name(1), &bytes);
    assert_eq!(open(&disk).1.damaged[0].reason, "its checksum does not match");
}

#[test]
fn what_is_written_follows_what_changed_and_the_space_stays_bounded_across_restarts() {
    let (disk, mut store) = advanced(2);
    let size = |name: &String| disk.content(name).unwrap().len();
    let mut written = 0;
    for instance in 3..=32 {
        let manifest = advance(&store, instance).unwrap();
        written += size(&state_name(instance));
        assert!(disk.list().unwrap().iter().map(size).sum::<usize>() < 4 * 21 * PIECE_BYTES);
        if instance % 7 == 0 {
            let opened;
            (store, opened) = open(&disk);
            let newest = opened.newest.unwrap();
            assert_eq!((newest.checkpoint, newest.manifest, newest.older.len()), (whole(instance), manifest, 1));
        }
        assert_eq!(served(&store, instance - 1).unwrap(), joined(instance - 1));
    }
    assert!(written < 30 * 4 * PIECE_BYTES, "{written}");
}

#[test]
fn no_damaged_or_missing_file_costs_both_of_the_newest_states() {
    let (disk, _) = advanced(6);
    let files: Vec<_> = disk.list().unwrap().into_iter().filter(|name| !name.starts_with("stable-")).collect();
    let mut fallbacks = 0;
    for file in &files {
        let bytes = disk.content(file).unwrap();
        let mut flipped = bytes.clone();
        flipped[bytes.len() - 10] ^= 1;
        for damaged in [Some(&flipped[..]), Some(&bytes[..bytes.len() - 10]), None] {
            let disk = disk.duplicate();
            damaged.map_or_else(|| disk.remove(file).unwrap(), |damaged| disk.plant(file, damaged));
            let (store, opened) = open(&disk);
            let newest = opened.newest.unwrap().checkpoint;
            assert!(store.instances().contains(&InstanceId(5)) != (newest == whole(6)), "{file} belongs to one");
            let lost = state_name(if newest == whole(6) { 5 } else { 6 });
            assert!(opened.damaged.iter().any(|it| it.file == lost) || damaged.is_none() && *file == lost, "{file}");
            if newest != whole(6) {
                assert_eq!(newest, whole(5));
                fallbacks += 1;
            }
            (7..=8).for_each(|instance| drop(advance(&store, instance).unwrap()));
            assert_eq!(open(&disk).0.instances(), [7, 8].map(InstanceId));
        }
    }
    assert_eq!((files.len(), fallbacks), (6, 9));
}

#[test]
fn a_file_that_is_lost_or_found_damaged_while_running_is_not_built_upon() {
    let (disk, store) = advanced(4);
    let (spoiled, lost) = (state_name(2), state_name(1));
    disk.open(&spoiled).unwrap().write_at(15 * PIECE_BYTES as u64, &[0xee]).unwrap();
    disk.remove(&lost).unwrap();
    assert!(served(&store, 4).unwrap_err().to_string().starts_with(&format!("{spoiled} is damaged")));
    for instance in 5..=6 {
        advance(&store, instance).unwrap();
        assert_eq!(served(&store, instance).unwrap(), joined(instance));
    }
}

#[test]
fn damage_in_chunks_that_nobody_reads_is_found_and_mended_by_later_savings() {
    let idle = |instance| SharedCheckpoint { instance: InstanceId(instance), ..queue(1) };
    for piece in [1, 10, 19] {
        let disk = MemDisk::default();
        let (store, _) = open(&disk);
        let save = |instance| {
            let manifest = store.save_shared(&idle(instance)).unwrap();
            store.keep_stable(&certificate_of(InstanceId(instance), &manifest)).unwrap();
        };
        (1..=4).for_each(save);
        for file in [1, 2].map(state_name) {
            disk.open(&file).unwrap().write_at(piece * PIECE_BYTES as u64, &[0xee]).unwrap();
        }
        assert_eq!(open(&disk.duplicate()).1.newest, None);
        // One round through two copies of 22 chunks, and two savings to replace both.
        (5..=4 + 44 / SCRUBBED_PER_SAVE as u64 + 2).for_each(save);
        let (store, opened) = open(&disk);
        assert_eq!((store.instances().len(), opened.damaged), (2, Vec::new()));
    }
}

#[test]
fn files_that_only_donate_chunks_are_not_reported_when_both_states_are_lost() {
    let (disk, _) = advanced(6);
    [1, 2].map(state_name).iter().for_each(|file| disk.remove(file).unwrap());
    let reported: Vec<_> = open(&disk).1.damaged.into_iter().map(|damaged| damaged.file).collect();
    assert_eq!(reported, [6, 5].map(state_name));
    assert!(disk.content(&state_name(4)).is_some());
}

#[test]
fn a_place_beyond_its_file_is_refused_before_any_chunk_is_loaded() {
    let (disk, mut table) = (MemDisk::default(), Writer::default());
    table.count(2);
    for bytes in [1, STATE_CHUNK_BYTES as u32] {
        table.raw(&[0; 32]);
        table.u64(1);
        table.u64(0);
        table.u32(bytes);
    }
    Kind::State.write(&disk, GROUP, InstanceId(1), StateSource::Ours, Version::Listed, &[table.finish()]).unwrap();
    assert!(open(&disk).1.damaged[0].reason.starts_with("its chunk 1,"));
}

/// The state after 13 is the first that no longer needs the oldest file.
#[test]
fn a_saving_that_is_interrupted_loses_no_chunk_of_an_older_file() {
    for last in [4, 12] {
        let (before, _) = advanced(last);
        for (changes, survivors) in (0..20).flat_map(|changes| [21, 42].map(|survivors| (changes, survivors))) {
            let disk = before.duplicate();
            let (store, _) = open(&disk);
            disk.fail_after(changes, io::ErrorKind::Other);
            let result = advance(&store, last + 1);
            crash(&disk, survivors);
            let (store, opened) = open(&disk);
            assert_eq!(opened.damaged, []);
            let newest = opened.newest.unwrap().checkpoint;
            assert!(newest == whole(last + 1) || newest == whole(last) && result.is_err());
            assert!(store.instances().contains(&InstanceId(last)));
        }
    }
}

#[test]
fn a_state_keeps_its_chunks_when_it_is_installed_or_disowned_or_an_older_one_is_saved_again() {
    let (disk, store) = advanced(4);
    store.save_shared(&SharedCheckpoint { instance: InstanceId(2), ..queue(90) }).unwrap();
    let ours = open(&disk).1.newest.unwrap();
    store.disown(&ours).unwrap();
    assert_eq!(served(&store, 4).unwrap(), joined(4));
    assert_eq!(open(&disk).1.newest.unwrap(), Found { origin: StateSource::Others, ..ours.clone() });

    let (other, stable) = (saved(&[1]), ours.stable.unwrap());
    let (store, _) = open(&other);
    assert_matches!(store.install(&stable, &whole(4)), Err(CheckpointError::OtherState(_)));
    store.install_shared(&stable, &queue(4)).unwrap();
    assert_eq!(open(&other).1.newest.unwrap().checkpoint, whole(4));
}

#[test]
fn a_small_state_or_one_with_fixed_chunks_has_the_same_file_whatever_its_pieces_are() {
    for (checkpoint, chunking) in [(checkpoint(1), Chunking::ByPiece), (large(1), Chunking::Fixed)] {
        let (plain, root) = (MemDisk::default(), tempfile::tempdir().unwrap());
        open(&plain).0.save(&checkpoint).unwrap();
        // More pieces than one write of the system takes.
        let pieces = checkpoint.application.chunks(200).map(Bytes::copy_from_slice).collect();
        let shared = SharedCheckpoint { application: Snapshot { pieces, chunking }, ..checkpoint.into() };
        let disk = Arc::new(crate::disk::DirDisk::open(root.path()).unwrap());
        CheckpointStore::open(disk, GROUP).unwrap().0.save_shared(&shared).unwrap();
        assert_eq!(std::fs::read(root.path().join(state_name(1))).ok(), plain.content(&state_name(1)));
    }
}

#[test]
fn a_stored_state_of_version_3_opens_with_the_chunks_of_an_older_file() {
    let pieces = |instance: u8| [vec![instance; 100], vec![0xaa; 256 << 10], vec![0xbb; 1000]];
    let disk = MemDisk::default();
    for name in [state_name(1), state_name(3), Kind::Certificate.name(InstanceId(3))] {
        disk.plant(&name, &std::fs::read(format!("tests/data/checkpoint-3/{name}")).unwrap());
    }
    let newest = disk.content(&state_name(3)).unwrap();
    assert!(newest[11] == 3 && newest.len() < 1000, "the large pieces are in the older file");
    let (store, opened) = open(&disk);
    let (found, application) = (opened.newest.unwrap(), Bytes::from(pieces(3).concat()));
    assert_eq!((opened.damaged, found.origin), (vec![], StateSource::Ours));
    assert_eq!(found.stable.unwrap().digest(), found.manifest.digest());
    assert_eq!(served(&store, 3).unwrap(), join_state(&checkpoint(3).sessions, &application));
    assert_eq!(found.checkpoint, Checkpoint { application, ..checkpoint(3) });
}
