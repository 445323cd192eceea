//! An operator's procedures break nothing in a sample of worlds, and the sample reaches the rare branches.

use simulator::lives::WORLDS;

#[test]
fn channels_go_on_whatever_their_operator_does_by_the_manual() {
    let summary = WORLDS.series(80..92, 2, 3, false);
    assert!(summary.failures.is_empty(), "{}", summary.report());
}

#[test]
#[ignore = "long tier: slow"]
fn a_hundred_worlds_of_channels_go_on_and_reach_the_rare_branches() {
    let summary = WORLDS.series(80..180, 2, 3, false);
    assert!(summary.failures.is_empty(), "{}", summary.report());
    let rare = [
        "blocks fetched without a certificate",
        "careless updates refused",
        "certificates renewed",
        "chains closed",
        "channels taken over",
        "channels that no node claimed to serve",
        "consenters replaced in a group of three",
        "consenters that were cut off",
        "crashes between two steps",
        "disasters recovered from",
        "envelopes given up",
        "envelopes in a backlog",
        "envelopes spooled",
        "false blocks given to followers",
        "followers misled",
        "followers that saw a takeover end",
        "former groups rejoined",
        "groups that stalled",
        "joins refused",
        "fast-forwards",
        "fast-forwards of frontends",
        "ledgers that were set aside and put back",
        "levels raised",
        "links cut",
        "lone consenters that lost their journal",
        "moves that frontends followed",
        "moves that others had to prove",
        "nodes started behind their fence",
        "nodes that hung",
        "nodes that sent their readers away",
        "procedures beside a faulty member",
        "remedies taken",
        "removals that kept the blocks",
        "sites restored without their journals",
        "state transfers",
        "steps that the system failed",
        "stops held back by a node that does no work",
        "takeovers that failed at a node",
        "takeovers that waited for a late node",
    ];
    assert!(rare.iter().all(|what| summary.counts.contains_key(what)), "{}", summary.report());
}

/// Few seeds in 10,000 reach these branches, so the test does not insist on them: any change of the worlds loses them.
#[test]
#[ignore = "long tier: slow"]
fn channels_go_on_after_a_replay_repeats_a_pruned_envelope_or_an_abandoned_block() {
    for seed in [140_369, 143_939] {
        let summary = WORLDS.series(seed..seed + 1, 1, 1, false);
        assert!(summary.failures.is_empty(), "{}", summary.report());
    }
}

#[test]
fn a_world_of_channels_runs_alike_twice() {
    let summary = WORLDS.series(100..102, 2, 1, true);
    assert!(summary.failures.is_empty(), "{}", summary.report());
}
