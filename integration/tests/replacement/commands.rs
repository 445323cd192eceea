//! The commands of `orderer` for a running node, which find it by its settings.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn they_reach_a_node_that_names_no_socket_however_deep_its_data_folder_is() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    let (deep, audit) = (orderers.folder(1).join("deep/".repeat(30)), orderers.folder(1).join("audit"));
    orderers.set(1..=1, "ORDERER_FILELEDGER_LOCATION", deep.to_str().unwrap());
    orderers.set(1..=1, "ORDERER_BFT_AUDIT_DIR", audit.to_str().unwrap());
    assert!(orderers.command(1, &["status"]).unwrap_err().contains("nobody answers on"));
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.crash(1).await;
    orderers.wait_until_ready(1).await;
    assert_eq!(fs::metadata(deep.join("status.sock")).unwrap().permissions().mode() & 0o777, 0o600);

    for id in [1, 2] {
        assert!(orderers.command(id, &["status"]).unwrap().contains(&format!("channel {CHANNEL}: ")));
    }
    assert!(orderers.command(1, &["settings"]).unwrap().contains("window"));
    assert!(orderers.command(1, &["hand-over", "--to", "9"]).unwrap_err().contains("has a consenter 9"));
    assert!(orderers.command(1, &["prune", "--channel", "other", "--below", "1"]).unwrap_err().contains("other"));
    assert!(orderers.command(1, &["level", "--consent", "5"]).unwrap().contains(&format!("({CHANNEL}): level ")));
    let is_audited = async || {
        let files = fs::read_dir(&audit)?.flatten().filter_map(|file| fs::read_to_string(file.path()).ok());
        Ok(files.collect::<String>().contains("POST /level/5"))
    };
    integration::site::wait_until("the consent is audited", is_audited).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_hand_over_succeeds_only_if_the_node_leads_no_longer() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 5).await).await;
    let leader = async |id| orderers.section(id, "ordering").await[0]["leader"].as_u64().unwrap() as u16 + 1;
    // Within a minute the group obeys each leader once, so a slow machine only needs more turns.
    for turn in 0..20 {
        let from = leader(1).await;
        let answer = orderers.command(from, &["hand-over", "--to", if from == 1 { "2" } else { "1" }]);
        match answer {
            Ok(_) => assert_ne!(leader(from).await, from),
            Err(why) if why.contains("only once a minute") => return assert!(turn >= 2),
            Err(_) => {}
        }
    }
    panic!("no hand-over was in vain");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_lead_is_not_handed_to_a_node_that_is_down() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 5).await).await;
    orderers.kill(4);
    // Only the leader answers so, whichever node that is by now.
    let is_refused = async || {
        let misses_it = |id: &u16| orderers.command(*id, &["status"]).is_ok_and(|text| text.contains("NOT LINKED"));
        let mut answers = (1..=3).filter(misses_it).map(|id| orderers.command(id, &["hand-over", "--to", "4"]));
        Ok(answers.any(|answer| answer.unwrap_err().contains("consenter 4 is not linked: name another one")))
    };
    integration::site::wait_until("the leader refuses", is_refused).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_hidden_characters_and_its_json_decodes_to_them() {
    use frontend_shim::status::{fetch, serve};

    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.start_again(1).await;
    // The report of a real node, with words that a configuration could have chosen.
    let mut report = fetch(&orderers.data(1).join("status.sock")).await.unwrap();
    let hostile = "Org\u{202e}1\u{200b}\u{2028}\u{9b}\u{e0041}";
    report.complaints.push(hostile.to_owned());
    let socket = orderers.file("status.sock");
    tokio::spawn(serve(tokio::net::UnixListener::bind(&socket).unwrap(), std::sync::Arc::new(move || report.clone())));
    let text = orderers.command(1, &["status", "--socket", &socket]).unwrap();
    assert!(text.contains(r"Org\u{202e}1\u{200b}\u{2028}\u{9b}\u{e0041}"), "{text}");
    let json = orderers.command(1, &["status", "--json", "--socket", &socket]).unwrap();
    assert!(json.is_ascii(), "{json}");
    let decoded: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert!(decoded["complaints"].as_array().unwrap().contains(&hostile.into()), "{json}");
}
