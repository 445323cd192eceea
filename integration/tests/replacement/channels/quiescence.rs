//! A group without channels is quiescent until it is needed again.

use std::fs;
use std::time::Duration;

use fabric_proto::ChannelId;
use frontend_shim::links::frame::ToFrontend;
use integration::client::blocks;
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;
use orderer_node::client::EnvelopeFactory;

use crate::admin::{delete, join};
use crate::caller::{Caller, new_name};
use crate::orderers::Orderers;
use crate::upgrades::levels::LEVEL;

pub const QUIESCENCE_TIME: &str = "ORDERER_BFT_ORDERING_RESTTIME";
pub const SHORT_QUIESCENCE: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_group_without_channels_ends_and_starts_again_for_a_late_member_a_new_channel_and_a_new_frontend() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=4, LEVEL, "2");
    orderers.set(1..=4, QUIESCENCE_TIME, &format!("{SHORT_QUIESCENCE:?}"));
    for id in 1..=4 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 10).await;
    wait_until("level 2", async || Ok(orderers.section(1, "levels").await[0]["level"] == 2)).await.unwrap();
    orderers.kill(4);
    orderers.change(1, &["consenter", "remove", "--id", "4"]).await;
    sent.extend(orderers.order(2, 10).await);
    first_group_ends(&orderers, &[1, 2, 3]).await;

    orderers.start_again(4).await;
    orderers.wait_for_relation(4, "follower", "active").await;
    orderers.wait_for_log(1, "it starts again").await;
    first_group_ends(&orderers, &[1, 2, 3, 4]).await;

    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis_of("second")).await.status, 201);
    }
    let (msp, msp_id) = orderers.keys.user();
    let user = EnvelopeFactory::load(ChannelId::new("second").unwrap(), &msp, msp_id).unwrap();
    orderers.order_from(&user, 4, 5, 10).await;
    assert_eq!(blocks(&orderers.endpoint(1), &user, 2).await.unwrap().len(), 2);
    for id in 1..=4 {
        assert_eq!(delete(orderers.admin(id), "second").await.status, 204);
    }
    first_group_ends(&orderers, &[1, 2, 3, 4]).await;

    let height = orderers.check_chain_at(&[1, 2, 3], &sent).await;
    // A real frontend could pull its blocks instead, so only this caller shows that the group starts again.
    let caller = Caller::new(&orderers, &orderers.keys, 4);
    let is_welcome = async || {
        let mut session = caller.greet(caller.credential(&new_name())).await;
        Ok(matches!(session.hear().await, Some(ToFrontend::Welcome(_))))
    };
    wait_until("the first group welcomes a frontend", is_welcome).await.unwrap();
    let frontend = StandaloneFrontend::for_channel(&orderers.genesis).unwrap();
    wait_until("the frontend has the chain", async || Ok(frontend.height().await >= height)).await.unwrap();
    orderers.assert_all_run();
}

/// It says so, and no file of it is open any more.
async fn first_group_ends(orderers: &Orderers, ids: &[u16]) {
    for &id in ids {
        let has_ended = async || {
            let ended = orderers.section(id, "ended_groups").await;
            let Some(group) = ended[0].as_str() else { return Ok(false) };
            let open = fs::read_dir(format!("/proc/{}/fd", orderers.process(id).id()))?;
            let mut files = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
            Ok(!files.any(|file| file.to_string_lossy().contains(group)))
        };
        wait_until(&format!("the first group has ended at node {id}"), has_ended).await.unwrap();
    }
}
