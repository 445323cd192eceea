//! A short search for a strategy that stops or starves the order.

use simulator::endurance::{OTHER_GROUPS, WORLDS};

#[test]
fn no_strategy_that_a_short_search_finds_stops_or_starves_the_order() {
    let summary = WORLDS.series(0..2, 2, 1, false);
    assert!(summary.failures.is_empty(), "{}", summary.report());
    let has_hurt = summary.counts.contains_key("runs with a leader change and no mishap");
    assert!(has_hurt, "no adversary has hurt: {}", summary.report());
}

#[test]
#[ignore = "long tier: slow"]
fn other_groups_go_on_after_a_lost_disk_and_with_a_bare_quorum() {
    let summary = OTHER_GROUPS.series(3..4, 1, 1, false);
    assert!(summary.failures.is_empty() && summary.counts["strategies screened"] > 0, "{}", summary.report());
}
