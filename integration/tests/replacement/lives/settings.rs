//! The step of a life that changes the shared settings.

use std::time::Duration;

use blockcutter::Level;
use fabric_proto::common::Status;
use integration::client::answer;
use integration::site::wait_until;

use super::{Life, SHORT_LOG};
use crate::channels::shared_settings::WINDOW;
use crate::upgrades::levels::LEVEL;

impl Life {
    /// Node `id` is killed during the change, and its operator may copy the new window into its file.
    pub(super) async fn change_settings(&mut self, id: u16) {
        let at = self.another(id);
        assert!(self.orderers.propose(at, "--leaders 9").unwrap_err().contains("leaders names consenter 9"));
        // Nobody sends this one in time.
        let is_too_early =
            self.orderers.propose(at, "--window 32").unwrap().contains("WARNING: the channel is at level");
        let forgotten = self.orderers.proposal();
        if is_too_early {
            self.raise_for_marks(at).await;
        }

        let (window, leader) = (self.random.u64(2..=16), self.another(0));
        // The height makes it another interval each time, and so a change.
        let interval = if self.plan.has_short_log { SHORT_LOG } else { 150 } + self.height(at).await;
        let flags = format!("--window {window} --leaders {leader} --checkpoint-interval {interval}");
        self.orderers.propose(at, &format!("{flags} --tentative {}", self.random.bool())).unwrap();
        self.sent.extend(self.orderers.order(at, 3).await);
        self.orderers.send_proposal(at).await;
        tokio::time::sleep(Duration::from_millis(self.random.u64(..150))).await;
        if self.random.u8(..4) == 0 {
            self.present().for_each(|id| self.orderers.kill(id));
            for id in self.present() {
                self.orderers.start_again(id).await;
            }
        } else {
            self.orderers.crash(id).await;
        }
        for id in self.consenters.clone() {
            self.orderers.shows(&self.orderers.socket(id), &format!("checkpoint_interval = {interval}\n")).await;
        }

        let is_refused = async || {
            let answer = answer(&self.orderers.endpoint(at), forgotten.clone()).await;
            Ok(answer.is_ok_and(|(status, why)| {
                status == Status::BadRequest && why.contains("a change must give it version")
            }))
        };
        wait_until("the forgotten update is refused", is_refused).await.unwrap();
        if !self.plan.has_bystander && self.consenters.contains(&id) && self.random.bool() {
            println!("life {}: the file of node {id} gets window {window}", self.number);
            self.orderers.set(id..=id, WINDOW, &window.to_string());
            self.orderers.crash(id).await;
        }
    }

    async fn raise_for_marks(&mut self, at: u16) {
        self.orderers.set(1..=4, LEVEL, &Level::GROUP_MARKS.to_string());
        for id in self.present() {
            self.orderers.crash(id).await;
            self.all_are_well().await;
        }
        let has_risen = async || {
            let levels = self.orderers.section(at, "levels").await;
            let lowest = levels.as_array().and_then(|all| all.iter().map(|it| it["level"].as_u64()).min().flatten());
            Ok(lowest >= Some(u64::from(Level::GROUP_MARKS.0)))
        };
        wait_until("the group has risen", has_risen).await.unwrap();
    }
}
