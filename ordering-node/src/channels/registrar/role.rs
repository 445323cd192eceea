//! Decides from a channel's ledger whether this node is a consenter or a follower.

use std::sync::Arc;

use anyhow::Context as _;
use block_store::consenter_history::{consenter_spans, span_of};
use block_store::ledger::Ledger;

use super::follower::{Follower, Progress};
use super::join_block::JoinBlock;
use super::{Inner, Prepared, Ready};

impl Inner {
    /// Decides by what the ledger of a channel holds whether this node orders or follows it.
    pub(super) fn prepare(&self, join: JoinBlock, attempt: usize, ledger: Arc<Ledger>) -> anyhow::Result<Prepared> {
        let id = join.config.channel_id();
        if join.number == 0 {
            match ledger.read(0)? {
                None => ledger.append(0, join.encoded.clone())?,
                Some(stored) => anyhow::ensure!(
                    stored.encoded() == join.encoded,
                    "the ledger of channel {id} began with another genesis block than the one joined"
                ),
            }
        }
        let (mut former, mut is_fenced) = (Vec::new(), false);
        // While its last block lacks a certificate, the previous group still has work to do, and a follower pulls that
        // block again.
        let next = if self.hosting.collects() { ledger.certified_height() } else { ledger.height() };
        let left = if ledger.height() > join.number {
            let mut all = consenter_spans(&ledger)?;
            let moves = span_of(&all, next.max(1)).map_or(0, |span| span.moves);
            // Where later blocks are here already, the group before has only their certificates to collect.
            let is_newest = all.last().is_some_and(|newest| newest.moves <= moves);
            all.retain(|span| span.moves <= moves);
            let span = all.pop().context("a chain without a configuration")?;
            former = all;
            let left = self.former_groups(id, &ledger, &former)?;
            let founded = self.hosting.former_group(&span)?;
            // A group that the channel has left is the one that was founded here, whatever the file says now.
            let is_left = !is_newest || left.is_closed(&ledger, &founded, false)?;
            let group = if is_left { founded } else { span.group(self.hosting.settings())? };
            is_fenced = self.is_fenced(&group);
            if is_fenced {
                tracing::warn!(channel = %id, group = %group.id(), height = ledger.height(),
                    "this node has given up the channel's group in a recovery: it follows the channel until it has the recovery block");
            } else if left.is_closed(&ledger, &group, !is_newest)? {
                tracing::warn!(channel = %id, group = %group.id(), height = ledger.height(),
                    "this node has ordered later blocks of the channel with other consenters: they are fetched from those who have them");
            } else if let Some(membership) = self.keys.membership(&group) {
                return Ok(Prepared::Consenter(Box::new(Ready {
                    span,
                    group,
                    membership,
                    ledger,
                    former,
                    served: None,
                })));
            } else {
                self.hosting.set_elsewhere(id);
            }
            former.push(span);
            left
        } else {
            self.former_groups(id, &ledger, &[])?
        };
        let (keys, puller) = (self.keys.clone(), self.puller.clone());
        let progress = Arc::new(Progress::new(&join).fenced(is_fenced));
        Ok(Prepared::Follower(Box::new(Follower { join, ledger, next, left, keys, puller, progress, attempt }), former))
    }
}
