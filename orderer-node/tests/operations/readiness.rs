//! `/readyz` fails for exactly the reasons for which a part of the node is of no use.

use orderer_node::execution::catch_up::{CatchUpReport, ChannelReport};
use orderer_node::operations::{Snapshot, readiness};
use orderer_node::status::{NodeReport, Omission};
use serde_json::json;

use super::node::{serve, verdict, well};
use crate::http::get;

/// The reasons after a change, each with its part. A group gives reasons only while it serves no channel, so the
/// snapshot has no verdicts.
fn reasons(change: impl FnOnce(&mut Snapshot)) -> Vec<String> {
    let mut snapshot = well();
    snapshot.node.services.clear();
    change(&mut snapshot);
    let parts = readiness(&snapshot).into_iter();
    parts.flat_map(|part| part.reasons.into_iter().map(move |reason| format!("{}: {reason}", part.component))).collect()
}

#[tokio::test]
async fn a_node_that_is_ready_lists_its_parts_and_one_that_is_not_gives_the_reason() {
    let served = serve(None, true).await;
    let answer = get("/readyz").send(served.address).await;
    let ready = |name: &str| json!({ "component": name, "ready": true });
    let expected = json!({
        "status": "OK", "time": "2027-01-15T08:00:00Z",
        "components": [ready("disk"), ready("group 01234567"), ready("channel mychannel"), ready("channel other")],
    });
    assert_eq!((answer.status, answer.json()), (200, expected));
    served.change(|snapshot| {
        let waiting = json!({ "state": "waiting", "reason": "no_quorum", "cause": "why", "remedy": "How" });
        snapshot.node.services = ["mychannel", "other"].map(|name| verdict(name, waiting.clone())).into();
        snapshot.node.groups[0].ordering.is_silent = true;
    });
    let answer = get("/readyz").send(served.address).await;
    assert_eq!((answer.status, answer.json()["status"].as_str()), (503, Some("Service Unavailable")));
    let told = &answer.json()["components"][1];
    let expected = json!({
        "component": "group 01234567", "ready": false, "reasons": ["it does not vote yet: it is new to the group, or has no journal of it"],
    });
    assert_eq!(*told, expected);
    assert_eq!(answer.json()["components"][2]["reasons"], json!(["why. How"]));
}

#[test]
fn a_group_is_unready_without_quorum_while_it_begins_and_while_it_catches_up() {
    let told = reasons(|snapshot| {
        let group = &mut snapshot.node.groups[0];
        group.ordering.has_quorum = false;
        group.ordering.is_synced = false;
        group.ordering.is_transferring = true;
        let missing = ChannelReport { channel: "mychannel".to_owned(), from: 4, to: 9 };
        group.catch_up = CatchUpReport { channels: vec![missing], ..CatchUpReport::default() };
    });
    let expected = [
        "group 01234567: no quorum: linked with 2 of 3 other nodes",
        "group 01234567: it is taking over the state of the others",
        "group 01234567: regency 5 has not begun",
        "group 01234567: blocks 4 to 9 of channel mychannel are being fetched",
    ];
    assert_eq!(told, expected);
}

#[test]
fn a_group_that_is_idle_is_ready_and_one_that_stands_still_is_not() {
    let told = |pending, progress| {
        reasons(|snapshot| {
            let ordering = &mut snapshot.node.groups[0].ordering;
            (ordering.pending_age_ms, ordering.progress_age_ms) = (pending, progress);
        })
    };
    assert!(told(None, Some(86_400_000)).is_empty(), "idle for a day");
    assert!(told(None, None).is_empty(), "never did anything");
    assert!(told(Some(60_000), Some(100)).is_empty(), "one request waits, others are ordered");
    let still = ["group 01234567: nothing was ordered for 20 s while requests wait"];
    assert_eq!(told(Some(20_000), Some(90_000)), still);
    assert_eq!(told(Some(20_000), None), still);
}

#[test]
fn a_damaged_block_keeps_no_client_away() {
    let damage = Some("block 7 cannot be read: why".to_owned());
    assert!(reasons(|snapshot| snapshot.node.client_side.channels[0].damage = damage).is_empty());
}

#[tokio::test]
async fn a_stuck_channel_fails_the_question_of_runbooks_and_not_that_of_load_balancers() {
    let served = serve(None, true).await;
    let serving = json!({ "state": "serving" });
    let following = json!({ "state": "following" });
    let stuck = json!({ "state": "stuck", "reason": "fenced", "cause": "why", "remedy": "How" });
    let returning =
        json!({ "state": "waiting", "reason": "behind", "cause": "why", "remedy": "How", "is_returning": true });
    for (first, second, expected) in [
        (&serving, &serving, [200, 200, 200, 200]),
        (&following, &following, [200, 200, 200, 200]),
        (&serving, &stuck, [200, 503, 200, 503]),
        (&serving, &returning, [503, 503, 200, 503]),
        (&following, &stuck, [503, 503, 200, 503]),
    ] {
        let verdicts = vec![verdict("mychannel", first.clone()), verdict("other", second.clone())];
        served.change(|snapshot| snapshot.node.services = verdicts);
        for (query, status) in
            ["", "?all", "?channel=mychannel", "?channel=mychannel&channel=other"].iter().zip(expected)
        {
            assert_eq!(get(&format!("/readyz{query}")).send(served.address).await.status, status, "{second} {query}");
        }
    }
    let told = get("/readyz?channel=other&channel=misspelt").send(served.address).await.json();
    let reasons: Vec<_> = told["components"].as_array().unwrap().iter().map(|part| &part["reasons"][0]).collect();
    assert_eq!(reasons, [&json!(null), &json!("it is not joined here"), &json!("why. How")]);
}

/// One Byzantine node must not make the others look useless.
#[test]
fn a_claim_of_another_node_makes_nobody_unready() {
    assert!(reasons(|snapshot| snapshot.node.groups[0].ordering.highest_claimed = u64::MAX).is_empty());
}

#[test]
fn a_full_disk_is_a_reason() {
    let told = reasons(|snapshot| snapshot.disk.as_mut().unwrap().free_bytes = 7);
    assert_eq!(told, ["disk: 7 bytes are free, fewer than 1073741824"]);
    let told = reasons(|snapshot| snapshot.journal_disk.as_mut().unwrap().free_bytes = 9);
    assert_eq!(told, ["disk: 9 bytes are free for the journals, fewer than 1073741824"]);
    assert!(
        reasons(|snapshot| (snapshot.disk, snapshot.journal_disk) = (None, None)).is_empty(),
        "the system does not tell"
    );
}

#[tokio::test]
async fn a_node_may_not_stop_during_a_readmission_or_with_a_flawed_journal_but_may_with_another_omission() {
    let served = serve(None, true).await;
    // All have the same text, so only the kind can decide.
    let why = || "why".to_owned();
    for (omission, status) in
        [(Omission::Rejoining(why()), 503), (Omission::FlawedJournal(why()), 503), (Omission::Other(why()), 200)]
    {
        served.change(|snapshot| snapshot.node.omissions = [("mychannel".to_owned(), omission)].into());
        assert_eq!(get("/ok-to-stop").send(served.address).await.status, status);
    }
}

/// All nodes have the same ledgers, so their load balancers would drop all of them at once.
#[tokio::test]
async fn a_node_that_serves_with_little_disk_space_keeps_its_clients() {
    let served = serve(None, true).await;
    served.change(|snapshot| snapshot.disk.as_mut().unwrap().free_bytes = 900 << 20);
    for (path, status) in [("/readyz", 200), ("/readyz?channel=mychannel", 200), ("/readyz?all", 503)] {
        assert_eq!(get(path).send(served.address).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_channel_whose_peers_refuse_the_certificate_does_not_make_a_node_ready() {
    let served = serve(None, true).await;
    let (one, both) = (json!({ "mychannel": "refused" }), json!({ "mychannel": "refused", "other": "refused" }));
    for (refused, of_node) in [(one, 200), (both, 503)] {
        served.change(|snapshot| snapshot.node.refused_by_peers = serde_json::from_value(refused.clone()).unwrap());
        for (path, status) in [("/readyz", of_node), ("/readyz?channel=mychannel", 503)] {
            assert_eq!(get(path).send(served.address).await.status, status, "{path} with {refused}");
        }
    }
}

#[tokio::test]
async fn the_page_and_the_status_say_what_readyz_says() {
    let served = serve(None, true).await;
    type Change = fn(&mut NodeReport);
    let cases: [(Change, _); 5] = [
        (|_| {}, [true, true]),
        (
            |node| node.refused_by_peers = ["mychannel", "other"].map(|id| (id.to_owned(), "why".to_owned())).into(),
            [false, false],
        ),
        (|node| (node.is_frontend, node.services) = (true, Vec::new()), [false, false]),
        (|node| node.omissions = [("mychannel".to_owned(), Omission::Other("why".to_owned()))].into(), [true, false]),
        (|node| node.hold_up = Some("why".to_owned()), [true, false]),
    ];
    for (change, expected) in cases {
        let mut snapshot = well();
        change(&mut snapshot.node);
        served.change(|told| *told = snapshot.clone());
        let answer = get("/readyz").send(served.address).await;
        let (parts, page) = (answer.json()["components"].take(), get("/status.json").send(served.address).await.json());
        assert_eq!(answer.status == 200, expected[0], "{parts}");
        assert_eq!(snapshot.into_status_report().sections["readiness"], parts);
        assert_eq!(page["components"], parts);
        assert_eq!(json!([page["is_ready"], page["is_fully_ready"]]), json!(expected), "{parts}");
    }
}
