//! The end of some lives: all consenters but one lose their disks, and the operators recover the channel.
//!
//! They start nodes too early, forget steps, and their commands are killed half-way.

use std::fs;
use std::time::Duration;

use integration::client::broadcast;
use integration::folder;

use super::Life;
use super::plan::Oddity;
use crate::faults::operators::{Recovery, joining};
use crate::orderers::CHANNEL;

impl Life {
    /// It comes after all other steps, so that it changes nothing about them.
    pub(super) fn ends_in_disaster(&self) -> bool {
        // A node that withholds its signatures would leave too few while the others come back.
        let can_recover = !matches!(self.plan.oddity, Oddity::Withholds(_)) && self.late.is_none();
        self.number % DISASTER_EVERY == 3 && can_recover && !self.plan.is_long && !self.plan.has_bystander
    }

    pub(super) async fn survive_disaster(&mut self) {
        let consenters: Vec<u16> = self.consenters.iter().copied().collect();
        let survivor = consenters[self.random.usize(..consenters.len())];
        println!("life {}: a disaster that node {survivor} survives, consenters {consenters:?}", self.number);
        let at = self.another(0);
        let anchor = if self.random.bool() { self.orderers.genesis.to_vec() } else { self.newest_config(at).await };
        fs::write(self.orderers.file("anchor.block"), anchor).unwrap();
        let sources = self.lose_disks(at, survivor).await;
        // A proxy would go on answering with the keys of its stopped node.
        self.orderers.end_lies();
        if let Some(&hasty) = consenters.iter().find(|id| **id != survivor) {
            self.orderers.start_again(hasty).await;
            self.join(hasty, &fs::read(self.orderers.file("anchor.block")).unwrap()).await;
            self.orderers.kill(hasty);
        }

        let recovery = Recovery::new(&self.orderers, "recovery");
        let mut ids: Vec<u16> = (1..=4).collect();
        ids.sort_by_key(|id| *id != survivor);
        for id in &ids {
            self.take_unsteadily(&recovery, "gather", *id, &sources).await;
        }
        recovery.is_refused(&self.orderers, "sign", survivor, "", "run `propose` first");
        recovery.take(&self.orderers, "authorise", survivor, "");
        self.take_unsteadily(&recovery, "propose", at, "").await;
        recovery.is_refused(&self.orderers, "apply", survivor, "", "too few");
        for id in &consenters {
            self.take_unsteadily(&recovery, "sign", *id, "").await;
            if self.random.bool() {
                self.orderers.start_again(*id).await;
                self.orderers.kill(*id);
            }
        }
        self.random.shuffle(&mut ids);
        for id in &ids {
            self.take_unsteadily(&recovery, "apply", *id, "").await;
        }
        if let Some(frontend) = &mut self.frontend {
            let ledger = frontend.file("data").join("channels").join(CHANNEL);
            fs::remove_dir_all(&ledger).unwrap();
            folder::copy(&recovery.folder.join(CHANNEL).join("ledger"), &ledger).unwrap();
            frontend.restart().unwrap();
        }
        for id in &ids {
            self.orderers.start_again(*id).await;
        }
        self.orderers.crash(ids[0]).await;
        self.sent.extend(self.orderers.order(at, 1).await);
        self.all_are_well().await;
        // Clients send again, whether or not their envelopes have survived.
        let again = self.sent[self.sent.len() - IN_FLIGHT - 1..].to_vec();
        broadcast(&self.orderers.endpoint(at), again).await.unwrap();
    }

    /// Kills all nodes amid envelopes. Returns the options that name what is left.
    async fn lose_disks(&mut self, at: u16, survivor: u16) -> String {
        self.orderers.check_chain_at(&[at], &self.sent).await;
        self.sent.extend(self.orderers.order(at, IN_FLIGHT).await);
        tokio::time::sleep(Duration::from_millis(self.random.u64(..30))).await;
        (1..=4).for_each(|id| self.orderers.kill(id));
        let mut sources = joining(self.orderers.file("anchor.block"));
        if let Some(frontend) = &self.frontend {
            sources += &format!("--orderer {}", frontend.tls_address());
        } else {
            // It stands for the peers.
            let copy = self.orderers.file("copy");
            folder::copy(&self.orderers.data(at).join("ledger"), copy.as_ref()).unwrap();
            sources += &format!("--ledgers {copy}");
        }
        self.consenters.iter().filter(|id| **id != survivor).for_each(|id| self.orderers.wipe(*id));
        self.deleted.clear();
        sources
    }

    async fn take_unsteadily(&mut self, recovery: &Recovery, step: &str, id: u16, sources: &str) {
        recovery.interrupt(&self.orderers, step, id, sources, Duration::from_millis(self.random.u64(..150))).await;
        recovery.take(&self.orderers, step, id, sources);
    }
}

const DISASTER_EVERY: u64 = 7;

/// Envelopes that are acknowledged just before the disks are lost.
const IN_FLIGHT: usize = 23;
