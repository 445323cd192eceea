//! Makes the survey of a channel: the facts from its ledger and notes that determine this node's role in it.

use std::sync::Arc;

use anyhow::Context as _;
use block_store::consenter_history::{ConsenterSpan, consenter_spans};
use block_store::ledger::Ledger;
use blockcutter::Level;
use channel_life::life::{Span, Survey};
use channel_life::recovery::is_by_recovery;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::is_ordered_by_group;
use prost::Message as _;

use super::{Performer, SurveyedLedger};
use crate::channels::registrar::Registrar;
use crate::data_folder::join_block::JoinBlock;
use crate::disk_space::is_lack_of_room;
use crate::error_text::describe;
use crate::ledgers::open_ledgers::REMEDY;
use crate::tasks::spawn_blocking;

impl Performer<'_> {
    pub(super) async fn survey(&mut self, id: &ChannelId) -> anyhow::Result<Survey> {
        let (registrar, channel, joining) = (Arc::clone(self.registrar), id.clone(), self.joining.clone());
        let reading = spawn_blocking(move || {
            let stored = || registrar.store.read(&channel);
            let (join, ledger) = match (joining, registrar.ledgers.opened_ledger(&channel)) {
                (Some(join), ledger) => (join, ledger.or_else(|_| registrar.ledgers.open_ledger(&channel))?),
                (None, Ok(ledger)) => (JoinBlock::decode(stored()?).map_err(anyhow::Error::msg)?, ledger),
                // The ledger is not open, perhaps because opening it has failed before, so try that again.
                (None, Err(_)) => registrar.ledgers.open_joined(&channel, stored()?)?,
            };
            registrar.survey_checked(join, ledger)
        });
        let (survey, source) = reading.await.context("reading the ledger")??;
        self.surveyed_ledgers.insert(id.clone(), source);
        Ok(survey)
    }
}

impl Registrar {
    /// Like `survey`, for a ledger that may be empty or damaged. The newest blocks, which the group needs, are read in
    /// advance, because damage that a starting group met would end the process.
    pub(super) fn survey_checked(
        &self,
        join: JoinBlock,
        ledger: Arc<Ledger>,
    ) -> anyhow::Result<(Survey, SurveyedLedger)> {
        if join.number == 0 && ledger.read(0).is_err_and(|error| error.is_damage()) {
            ledger.mend(std::slice::from_ref(&join.encoded)).context("block 0 cannot be replaced by the join block")?;
        }
        let check = || {
            (self.next_final(&ledger).saturating_sub(1)..ledger.height())
                .try_for_each(|at| ledger.read(at).map(drop))?;
            begin_with(&join, &ledger)?;
            self.survey(&join, &ledger)
        };
        match check() {
            Ok((survey, spans)) => Ok((survey, SurveyedLedger { join, ledger, spans })),
            Err(error) if ledger.damage_report().damage.is_some() && !is_lack_of_room(&error) => {
                anyhow::bail!(
                    "it needs a block that is damaged ({}). It goes on once that is repaired: {REMEDY}",
                    describe(&error)
                )
            }
            Err(error) => Err(error),
        }
    }

    /// Collects the facts that determine this node's role in a channel: heights, consenter history and notes. The
    /// ledger must be intact. Reads every config block.
    pub(crate) fn survey(&self, join: &JoinBlock, ledger: &Ledger) -> anyhow::Result<(Survey, Vec<ConsenterSpan>)> {
        // Read the heights before the consenter history. The ledger may grow meanwhile, and the history must reach as
        // far as `next`.
        let (id, next, height) = (join.config.channel_id(), self.next_final(ledger), ledger.height());
        let spans = if height > join.number { consenter_spans(ledger)? } else { Vec::new() };
        let ends = spans.iter().skip(1).map(|next| next.founded_at.number).chain([height.saturating_sub(1)]);
        let survey = Survey {
            genesis: spans.first().map(|span| span.founded_at.header_hash).unwrap_or_default(),
            height,
            next,
            spans: spans
                .iter()
                .zip(ends)
                .map(|(span, last)| self.survey_span(span, last, ledger))
                .collect::<Result<_, _>>()?,
            left: self.store.left(id)?,
            fenced: self.store.fenced()?,
            mark: self.store.marked(id)?,
            notes: self.store.notes(),
        };
        Ok((survey, spans))
    }

    fn survey_span(&self, span: &ConsenterSpan, last: u64, ledger: &Ledger) -> anyhow::Result<Span> {
        let (group, configured) = (self.hosting.former_group(span)?, span.group(self.hosting.settings())?.id());
        let last = if last > span.founded_at.number { ledger.read(last)? } else { None };
        let last = last.map(|stored| Block::decode(stored.encoded())).transpose()?;
        Ok(Span {
            founded_at: span.founded_at,
            has_begun: last.as_ref().is_some_and(is_ordered_by_group),
            is_given_up: last.as_ref().is_some_and(is_by_recovery),
            group: group.id(),
            configured,
            members: group.plain_id(),
            is_member: self.keys.membership(&group).is_some(),
            has_folder: self.hosting.has_worked(group.id()),
            has_other_orderers: span.config.consenters().len() > 1
                || !self.ledgers.others.usual(&span.config).is_empty(),
            may_close: self.hosting.highest_level(configured) >= Level::GUARDED,
        })
    }

    /// The number of the first block that is not final here: not certified or, if this node collects no certificates,
    /// not stored.
    pub(super) fn next_final(&self, ledger: &Ledger) -> u64 {
        if self.hosting.collects() { ledger.certified_height() } else { ledger.height() }
    }
}

/// Gives a ledger its genesis block, if that was joined. Refuses one that has another block in the join block's place.
fn begin_with(join: &JoinBlock, ledger: &Ledger) -> anyhow::Result<()> {
    match ledger.read(0)? {
        _ if join.number > 0 => anyhow::ensure!(
            ledger.read_if_intact(join.number)?.is_none_or(|stored| stored.header.hash() == join.header_hash),
            "the ledger of channel {} has another block {} than the one joined: join with the right one, or move the ledger away",
            join.config.channel_id(),
            join.number
        ),
        None => ledger.append(0, join.encoded.clone())?,
        Some(stored) => anyhow::ensure!(
            stored.encoded() == join.encoded,
            "the ledger of channel {} began with another genesis block than the one joined",
            join.config.channel_id()
        ),
    }
    Ok(())
}
