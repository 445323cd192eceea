//! Holds the paged map to a `BTreeMap`, and its pages to their bounds.

use std::collections::BTreeMap;

use super::*;

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as usize % end
    }
}

fn restored(map: &PagedMap) -> PagedMap {
    let mut restored = PagedMap::new();
    restored.restore(map.snapshot()).unwrap();
    restored
}

fn filled(entries: u32, value_bytes: usize) -> PagedMap {
    let mut map = PagedMap::new();
    (0..entries).for_each(|key| drop(map.insert(key.to_be_bytes(), vec![key as u8; value_bytes])));
    map
}

fn sizes(map: &PagedMap) -> Vec<usize> {
    map.snapshot().pages().iter().map(Bytes::len).collect()
}

/// How many pages of `after` share their memory with no page of `before`.
fn new_pages(before: &State, after: &State) -> usize {
    after.pages().iter().filter(|page| before.pages().iter().all(|old| old.as_ptr() != page.as_ptr())).count()
}

#[test]
fn it_behaves_as_a_btree_map_and_its_pages_depend_on_neither_snapshots_nor_restores() {
    for seed in 1..=8_u64 {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (mut model, mut quiet, mut busy) = (BTreeMap::<Bytes, Bytes>::new(), PagedMap::new(), PagedMap::new());
        let keys = [20, 300, 2000][seed as usize % 3];
        for step in 0..6000 {
            let key = Bytes::from(random.below(keys).to_string().trim_start_matches('0').to_owned());
            // The map grows and shrinks in turns.
            let (expected, answers) = if random.below(10) < [2, 9][step / 1500 % 2] {
                (model.remove(&key), [&mut quiet, &mut busy].map(|map| map.remove(&key)))
            } else {
                let bytes_max = [2 * PAGE_BYTES_MAX, 30_000, 2].get(random.below(60)).copied().unwrap_or(600);
                let value = Bytes::from(vec![step as u8; random.below(bytes_max)]);
                let answers = [&mut quiet, &mut busy].map(|map| map.insert(&key, &value));
                (model.insert(key.clone(), value), answers)
            };
            assert!(answers.iter().all(|answer| *answer == expected), "seed {seed}, step {step}");
            assert!(quiet.get(&key).as_ref() == model.get(&key) && quiet.len() == model.len());
            match random.below(40) {
                0 => busy = restored(&busy),
                1..4 => drop(busy.snapshot()),
                _ => {}
            }
            if step % 250 == 249 {
                assert!(quiet.iter().eq(model.clone()), "seed {seed}, step {step}");
                assert!(quiet.iter_from(&key).eq(model.clone().split_off(&key)));
                assert!(quiet.clone().snapshot().pages() == busy.snapshot().pages(), "seed {seed}, step {step}");
                assert_eq!((busy.len(), busy.bytes()), (model.len(), sizes(&busy).iter().sum()));
                assert!(sizes(&busy).windows(2).all(|pair| pair[0] + pair[1] > PAGE_BYTES_MIN / 4 * 3));
            }
        }
    }
}

#[test]
fn a_snapshot_shares_every_page_that_was_not_written_also_after_a_restore() {
    let before = filled(5000, 200).snapshot();
    let mut map = PagedMap::new();
    map.restore(State::from_pages(before.pages().to_vec())).unwrap();
    map.insert(7_u32.to_be_bytes(), [7; 200]);
    map.remove("no such key");
    assert_eq!(new_pages(&before, &map.snapshot()), 0);
    map.insert(2000_u32.to_be_bytes(), [0; 200]);
    map.remove(4000_u32.to_be_bytes());
    let after = map.snapshot();
    assert!(before.pages().len() > 50);
    assert_eq!((new_pages(&before, &after), new_pages(&after, &map.snapshot())), (2, 0));
}

#[test]
fn keys_that_crowd_together_make_no_large_page_and_removals_leave_no_small_ones() {
    let mut map = filled(40_000, 1000);
    let pages = sizes(&map);
    assert!(pages.len() < 1200 && pages.iter().all(|bytes| *bytes <= PAGE_BYTES_MAX), "{map:?}");
    (0..40_000_u32).filter(|key| key % 100 != 0).for_each(|key| drop(map.remove(key.to_be_bytes())));
    assert!(sizes(&map).len() <= 2 * map.bytes() / (PAGE_BYTES_MIN / 4 * 3) + 1, "{map:?}");
}

#[test]
fn small_writes_beside_a_huge_entry_do_not_copy_it() {
    let mut map = PagedMap::new();
    map.insert("m", vec![1; PAGE_BYTES_MAX]);
    let before = map.snapshot();
    for key in ["a", "z", "ma", "l"] {
        map.insert(key, "small");
    }
    assert_eq!(sizes(&map), [28, PAGE_BYTES_MAX + 9, 29]);
    assert_eq!(new_pages(&before, &map.snapshot()), 2);
}

/// Members of different releases must have equal pages.
#[test]
fn the_bytes_and_the_ends_of_pages_stay_as_released() {
    assert_eq!(filled(1, 2).snapshot().to_bytes()[..], [0, 0, 0, 4, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0]);
    let mut map = filled(3000, 1000);
    (0..3000_u32).filter(|key| key % 7 < 3).for_each(|key| drop(map.remove(key.to_be_bytes())));
    let ends = sizes(&map).into_iter().fold(0_u64, |sum, bytes| sum.wrapping_mul(31).wrapping_add(bytes as u64));
    assert_eq!((sizes(&map).len(), ends), (158, 17939957781675819100));
}

#[test]
fn a_state_of_something_else_is_refused_and_changes_nothing() {
    let (mut map, pages) = (filled(3, 1), filled(300, 200).snapshot().into_pages());
    let crowded = filled(2000, 200).snapshot().pages().concat();
    let wrong = [
        vec![Bytes::from_static(b"something else")],
        vec![pages[0].slice(..pages[0].len() - 1)],
        vec![pages[1].clone(), pages[0].clone()],
        vec![pages[0].clone(), pages[0].slice(pages[0].len() - 212..)],
        vec![crowded.into()],
    ];
    for pages in wrong {
        assert!(map.restore(State::from_pages(pages)).unwrap_err().to_string().contains("not from a PagedMap"));
        assert_eq!(map.iter().count(), 3);
    }
    map.restore(State::from(Bytes::new())).unwrap();
    assert!(map.is_empty() && map.snapshot().pages().is_empty());
}
