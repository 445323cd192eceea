//! A real peer follows a channel whose shared settings change under load.

use std::time::Duration;

use crate::clients::Clients;
use crate::fabric::release::Fabric;
use crate::fabric::stage::Stage;
use crate::orderers::CHANNEL;

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_commits_across_changes_of_the_shared_settings_and_fabrics_tools_keep_the_mark() {
    let Some(fabric) = Fabric::v3("a real peer while the shared settings change") else { return };
    let mut stage = Stage::set(&fabric).await;
    stage.orderers.give_sockets();
    stage.orderers.restart_with(&[]).await;
    let clients = Clients::wandering(&stage.orderers, &[1, 2, 3, 4], 2, Duration::from_millis(100));
    let (office, socket) = ([stage.orderers.keys.orderer_administrator()], stage.orderers.socket(1));
    let has_risen = async || Ok(stage.orderers.section(1, "levels").await[0]["level"] == 5);
    integration::site::wait_until("the new network is at level 5", has_risen).await.unwrap();

    stage.orderers.propose(1, "--window 4 --tentative --leaders 3").unwrap();
    stage.peer.update(&office[0], CHANNEL, stage.orderers.file("update.pb").as_ref()).unwrap();
    let named = stage.orderers.shows(&socket, "named in config block").await;
    stage.order(1, 5).await;
    stage.peer_follows().await;

    // `configtxlator` keeps the mark, and can change it.
    let messages = |groups: &mut serde_json::Value| {
        groups["Orderer"]["values"]["BatchSize"]["value"]["max_message_count"] = 20.into();
    };
    stage.change(&office, messages).await.unwrap();
    stage.orderers.shows(&socket, &named).await;
    let widen = |groups: &mut serde_json::Value| {
        let capabilities = &mut groups["Orderer"]["values"]["Capabilities"];
        *capabilities = capabilities.to_string().replace("WINDOW_4", "WINDOW_8").parse().unwrap();
    };
    stage.change(&office, widen).await.unwrap();
    stage.orderers.shows(&socket, "window = 8").await;
    stage.order(1, 5).await;
    stage.was_taken(clients.stop().await);
    stage.check().await;
}
