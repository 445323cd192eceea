//! Executes each step of a life, as far as the group can tolerate it at that moment.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::block::{data_hash, is_config};
use fabric_proto::common::Block;
use integration::site::{STEP_TIMEOUT, wait_until};
use prost::Message as _;

use super::plan::{Oddity, Step, With};
use super::{BYSTANDER, Life, SHORT_LOG};
use crate::admin::{get, join};
use crate::orderers::CHANNEL;

impl Life {
    pub(super) async fn take(&mut self, step: Step, id: u16) {
        let Some(id) = self.whom(step, id) else { return };
        println!("life {}: {step:?} at node {id}, consenters {:?}", self.number, self.consenters);
        match step {
            Step::Crash => self.orderers.crash(id).await,
            Step::CrashAll => self.crash_all(id).await,
            Step::Absence => self.be_absent(id).await,
            Step::TornCopy => self.tear_copy(id).await,
            Step::ForeignBlock => self.plant_foreign_block(id).await,
            Step::JoinAgain(with) => self.join_again(id, with).await,
            Step::JoinWrongly(with) => self.join_wrongly(id, with).await,
            Step::Wipe(with) => {
                self.lose_disk(id);
                self.orderers.start_again(id).await;
                self.join_bystander(id).await;
                self.join_with(id, with).await;
            }
            Step::BackUp => self.back_up(id).await,
            Step::Restore => {
                self.back_up(id).await;
                self.lose_disk(id);
                self.follow("restore", id).await;
            }
            Step::Move if self.consenters.contains(&id) => {
                self.follow("remove", id).await;
                self.consenters.remove(&id);
            }
            Step::Move => {
                self.follow("add", id).await;
                self.consenters.insert(id);
            }
            Step::Replace => {
                self.follow("replace", id).await;
                self.has_spare_key = false;
            }
            Step::DeleteGroups => self.delete_groups().await,
            Step::Settings => self.change_settings(id).await,
        }
        self.all_are_well().await;
        if matches!(step, Step::Move | Step::Settings) {
            self.backlog_is_ordered().await;
        }
    }

    /// Before the next restart, which would pass them on once more and so hide that they were lost.
    async fn backlog_is_ordered(&mut self) {
        let at = self.another(0);
        let are_ordered = async || {
            let blocks = self.orderers.blocks(at).await.unwrap_or_default();
            let entries = blocks.iter().flat_map(|block| Block::decode(&block[..]).unwrap().entries().to_vec());
            let ordered: BTreeSet<Bytes> = entries.collect();
            Ok(self.sent.iter().all(|envelope| ordered.contains(envelope)))
        };
        wait_until("what was acknowledged around the move is ordered", are_ordered).await.unwrap();
    }

    /// The node at which a step is taken that was planned for this one. None if it would be one fault too many.
    fn whom(&self, step: Step, planned: u16) -> Option<u16> {
        let follower = (1..=4).find(|id| !self.consenters.contains(id));
        let withholder = if let Oddity::Withholds(id) = self.plan.oddity { Some(id) } else { None };
        let is_whole = follower.is_none() && self.late.is_none();
        // Three consenters tolerate no fault.
        let spared = if is_whole { Some(planned) } else { follower };
        let whom = match step {
            Step::CrashAll | Step::DeleteGroups => return Some(planned),
            Step::Move if follower.is_none() => return Some(withholder.or(self.late).unwrap_or(planned)),
            Step::Move | Step::TornCopy => follower,
            // The level rises only with all consenters.
            Step::Settings => self.late.is_none().then_some(planned),
            Step::Crash | Step::BackUp => Some(planned),
            Step::Absence | Step::ForeignBlock | Step::JoinAgain(_) | Step::JoinWrongly(_) => spared,
            Step::Wipe(_) | Step::Restore => spared.filter(|id| !self.wiped.contains(id) && !self.came_late(*id)),
            Step::Replace => (is_whole && self.has_spare_key).then(|| withholder.unwrap_or(planned)),
        };
        whom.filter(|id| self.late != Some(*id))
    }

    pub(super) async fn join(&self, id: u16, block: &[u8]) {
        let (since, mut answer) = (Instant::now(), join(self.orderers.admin(id), block).await);
        // Until it votes again, a node without its disk needs the word of all three others, and a withholder gives
        // none.
        let may_wait = || matches!(self.plan.oddity, Oddity::Withholds(_)) && since.elapsed() < 3 * STEP_TIMEOUT;
        while answer.text().contains("Try again once the others run and vote") && may_wait() {
            tokio::time::sleep(Duration::from_millis(500)).await;
            answer = join(self.orderers.admin(id), block).await;
        }
        assert_eq!(answer.status, 201, "orderer {id}: {}", answer.text());
    }

    pub(super) async fn join_bystander(&self, id: u16) {
        if self.plan.has_bystander {
            self.join(id, &self.orderers.genesis_of(BYSTANDER)).await;
        }
    }

    pub(super) async fn join_again(&mut self, id: u16, with: With) {
        self.follow("leave", id).await;
        self.join_with(id, with).await;
    }

    async fn join_with(&mut self, id: u16, with: With) {
        // The beginning of a chain that was taken over is not this service's: a node that has lost its disk knows
        // nothing of that.
        if with == With::NewestConfig || self.plan.is_taken_over() && self.wiped.contains(&id) {
            self.follow("join", id).await;
        } else {
            self.join(id, &self.orderers.genesis).await;
        }
    }

    /// With a genesis block that nobody began with, or the newest config block of a chain that nobody has.
    async fn join_wrongly(&mut self, id: u16, with: With) {
        let at = self.another(id);
        let mut block = Block::decode(&self.newest_config(at).await[..]).unwrap();
        let header = block.header.as_mut().unwrap();
        header.previous_hash = Bytes::from_static(&[7; 32]);
        let is_first = header.number == 0 || with == With::Genesis;
        let wrong = if is_first { self.another_genesis.clone() } else { block.encode_to_vec().into() };
        // Another genesis block is another channel, which the first consenters may well begin.
        self.deleted.retain(|(at, _)| *at != id || !is_first);
        self.follow("leave", id).await;
        // Refused at once, or found to be wrong later.
        if join(self.orderers.admin(id), &wrong).await.status == 201 {
            tokio::time::sleep(Duration::from_millis(self.random.u64(..1_200))).await;
            self.follow("leave", id).await;
        }
        self.join_with(id, with).await;
        // By then the next attempt of the wrong join would have come.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    async fn crash_all(&mut self, planned: u16) {
        let can_certify = !matches!(self.plan.oddity, Oddity::Withholds(_));
        let last = self.whom(Step::Absence, planned).filter(|_| can_certify);
        self.present().for_each(|id| self.orderers.kill(id));
        for id in self.present().filter(|id| last != Some(*id)) {
            self.orderers.start_again(id).await;
        }
        let Some(last) = last else { return };
        let at = self.another(last);
        let before = self.height(at).await;
        self.sent.extend(self.orderers.order(at, 1).await);
        wait_until("the others order again", async || Ok(self.height(at).await > before)).await.unwrap();
        self.orderers.start_again(last).await;
    }

    async fn be_absent(&mut self, id: u16) {
        self.orderers.kill(id);
        let at = self.another(id);
        for _ in 0..4 * SHORT_LOG {
            self.sent.extend(self.orderers.order(at, 1).await);
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
        self.orderers.start_again(id).await;
    }

    /// A signal hits that moment once in forty times, so the last write is made here.
    async fn tear_copy(&mut self, id: u16) {
        self.orderers.kill(id);
        let at = self.another(id);
        let ledger = Ledger::open(&self.orderers.data(id).join("ledger").join(CHANNEL)).unwrap();
        let is_torn = async || {
            let blocks = self.orderers.blocks(at).await.unwrap_or_default();
            let Some(next) = blocks.into_iter().nth(ledger.height() as usize) else { return Ok(false) };
            ledger.append(ledger.height(), next.into())?;
            Ok(true)
        };
        wait_until("there is another block", is_torn).await.unwrap();
        drop(ledger);
        self.orderers.start_again(id).await;
    }

    /// The ledger of a node ends with a block of another history. That may cost it the channel, which is joined again,
    /// and nothing else.
    async fn plant_foreign_block(&mut self, id: u16) {
        let at = self.another(id);
        let served = self.orderers.blocks(at).await.unwrap();
        let mut blocks: Vec<Block> = served.iter().map(|block| Block::decode(&block[..]).unwrap()).collect();
        let Some(last) = blocks.last_mut().filter(|last| !is_config(last.entries())) else { return };
        last.data.as_mut().unwrap().data = vec![self.orderers.user.transaction_of_size(10)];
        last.header.as_mut().unwrap().data_hash = Bytes::copy_from_slice(&data_hash(last.entries()));
        self.orderers.kill(id);
        let folder = self.orderers.data(id).join("ledger").join(CHANNEL);
        fs::remove_dir_all(&folder).unwrap();
        let ledger = Ledger::open(&folder).unwrap();
        for (number, block) in (0..).zip(&blocks) {
            ledger.append(number, block.encode_to_vec().into()).unwrap();
            ledger.certify(number, block.metadata.as_ref().unwrap().metadata[0].clone()).unwrap();
        }
        drop(ledger);
        self.orderers.start_again(id).await;
        let has_failed = async || Ok(self.orderers.info(id).await["status"] == "failed");
        wait_until("the channel with the foreign block is shown as failed", has_failed).await.unwrap();
        self.join_again(id, With::NewestConfig).await;
    }

    /// The oldest backup is the one that is kept.
    async fn back_up(&mut self, id: u16) {
        if self.backed_up.insert(id) {
            self.follow("back up", id).await;
        }
    }

    /// Has a group that was at work changed its leader to admit this node? It does so once in ten minutes.
    fn came_late(&self, id: u16) -> bool {
        let said = self.orderers.said(id);
        // The last line may be half written.
        let whole = said.rsplit_once('\n').unwrap_or_default().0;
        let [speaks, is_admitted] = SELDOM_SAID;
        let changes: Vec<_> = whole.lines().filter(|line| line.contains(is_admitted)).map(regency_in).collect();
        let mut admissions = whole.lines().filter(|line| line.contains(speaks) && field(line, "delivered") != "0");
        admissions.any(|admission| changes.contains(&regency_in(admission)))
    }

    fn lose_disk(&mut self, id: u16) {
        self.orderers.kill(id);
        self.orderers.wipe(id);
        self.wiped.insert(id);
        self.deleted.retain(|(at, _)| *at != id);
    }

    /// Deletes the groups that `status` shows as quiescent, with nothing waiting in them.
    async fn delete_groups(&mut self) {
        for id in self.present() {
            let status = get(self.orderers.operations(id), "/status.json").await.json();
            let (quiescent, waiting) = (&status["sections"]["resting_groups"], &status["sections"]["left_over"]);
            for group in quiescent.as_array().unwrap().iter().map(|group| group.as_str().unwrap()) {
                if waiting.to_string().contains(group) {
                    continue;
                }
                let folders = fs::read_dir(self.orderers.data(id).join("groups")).unwrap();
                let mut names = folders.map(|folder| folder.unwrap().file_name());
                let name = names.find(|name| name.to_string_lossy().starts_with(group)).unwrap();
                self.orderers.delete_group(id, &name).await;
                self.deleted.insert((id, name));
            }
        }
    }
}

/// The group and the regency that a line of the log is about.
fn regency_in(line: &str) -> [&str; 2] {
    [field(line, "group"), field(line, "regency")]
}

/// A line without the field fails the life, so that a change of the log cannot go unnoticed.
fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let value = line.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("no {name} in {line}"))
}

/// What a node logs when it begins to vote, and as the reason of a regency that it has asked for to that end.
const SELDOM_SAID: [&str; 2] = ["this replica speaks", "a non-voting replica is admitted"];
