//! `orderer rehearse`: runs beside a live Fabric orderer, reports whether its channels can be taken over, and copies
//! their chains in advance.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use block_store::consenter_history::consenter_spans;
use block_store::fabric_ledger::FabricBlocks;
use block_store::group::{OrderingGroup, ordering_group_after};
use block_store::ledger::{Ledger, LedgerError};
use blockcutter::update_rule::Signers;
use channel_life::guard::Known;
use channel_life::{guard, incarnation, takeover};
use fabric_channel::ChannelConfig;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::{make_marks_portable, set_incarnation};
use fabric_channel::join_block::JoinBlockError;
use fabric_proto::ChannelId;
use mod_smart::{FaultModel, GroupId};
use replica_host::disk::private;

use super::earlier;
use super::obstacles::{Obstacles, bytes_in, check_space};
use crate::channel_table::intended_consenter::TlsKeys;
use crate::commands::stopped::{LoadedKeys, say};
use crate::config::{Config, fabrics_logs};
use crate::data_folder::overtaken::is_ours;
use crate::data_folder::stock::{Found, REHEARSAL};
use crate::data_folder::store::JOINED;
use crate::data_folder::{export_mark, stock};
use crate::groups::opening::recent::Recent;
use crate::runtime::watch_command;

/// Rehearses the takeover, and prints for each channel whether it is ready.
///
/// # Errors
/// Something must be done before the takeover.
pub fn rehearse(config: &Config) -> anyhow::Result<()> {
    let _watch = watch_command();
    export_mark::check_not_exported(&config.data_dir)?;
    export_mark::forget_passed(&config.data_dir)?;
    let (location, found) = (config.data_dir.display(), stock::channels(&config.data_dir)?);
    ensure!(
        !found.is_empty(),
        "{location} holds no channel of Fabric's orderer: run this with its FileLedger.Location"
    );
    ensure!(
        bytes_in(&config.data_dir.join(JOINED)) == 0,
        "{location} has been taken over already. If you have rolled back, do step 2 of docs/migrate-from-fabric.md#roll-back"
    );
    for (id, log) in config.fabric_folders.wal.as_deref().map(fabrics_logs).unwrap_or_default() {
        if !found.contains_key(&id) {
            say(&id, format!("WARNING: {}", takeover::describe_log(log.display())));
        }
    }
    LoadedKeys::with(config, |loaded| {
        let (used, obstacles, now) = (earlier::groups(&config.data_dir)?, Obstacles::default(), SystemTime::now());
        let (mut rehearsal, mut read) = (Rehearsal { config, loaded, used, obstacles, now }, Vec::new());
        for (id, found) in &found {
            match rehearsal.read(id, found) {
                Ok(channel) => read.push(channel),
                Err(error) if matches!(error.downcast_ref(), Some(JoinBlockError::Consortiums)) => {
                    say(id, "WARNING: a system channel is left behind");
                }
                Err(error) => {
                    rehearsal.obstacles.add(id, format!("it cannot be taken over: {}", stock::obstacle(&error)))
                }
            }
        }
        read.iter().try_for_each(|(config, group)| rehearsal.judge(config, group))?;
        rehearsal.obstacles.check()
    })?;
    export_mark::note_passed(&config.data_dir, found.keys())
}

struct Rehearsal<'a> {
    config: &'a Config,
    loaded: &'a LoadedKeys,
    /// The groups that have already ordered blocks, before a rollback or a return to Fabric's orderers. They must not
    /// be founded again.
    used: BTreeSet<GroupId>,
    obstacles: Obstacles,
    /// The time from which drafted updates take their incarnation. All channels get the same, so that those with the
    /// same consenters share a group.
    now: SystemTime,
}

impl Rehearsal<'_> {
    /// Returns the channel's newest configuration, and its group.
    fn read(&mut self, id: &ChannelId, found: &Found) -> anyhow::Result<(ChannelConfig, OrderingGroup)> {
        let settings = &self.config.group_settings;
        let dir = match found {
            Found::Chain(dir) => dir,
            Found::Join(file) => {
                let join = stock::read_join(id, file)?;
                say(id, format!("its join with block {} is in progress, and will begin again", join.number));
                let group = ordering_group_after(&join.config, 0, settings)?;
                return Ok((join.config, group));
            }
        };
        earlier::check_rolled_back_in_time(&self.config.data_dir, id, dir)?;
        let mut spans = consenter_spans(&self.copy(id, dir)?)?;
        let ends = spans.iter().skip(1).map(|next| next.founded_at.number).chain([u64::MAX]);
        // Any group that made a block of this chain counts as used, also one that the channel only moved to later.
        for (span, end) in spans.iter().zip(ends) {
            for (_, block) in (span.founded_at.number..=end).zip(FabricBlocks::open_at(dir, span.founded_at.number)?) {
                if is_ours(&block?) {
                    self.used.insert(span.group(settings)?.id());
                    break;
                }
            }
        }
        let span = spans.pop().context("it has no configuration")?;
        let group = span.group(settings)?;
        Ok((span.config, group))
    }

    fn copy(&self, id: &ChannelId, dir: &Path) -> anyhow::Result<Ledger> {
        stock::genesis(dir)?;
        let copy = stock::copy_dir(&self.config.data_dir, id);
        let ledger = match Ledger::open(&copy) {
            Ok(ledger) if stock::is_copy_of(&ledger, dir) => ledger,
            Err(error @ (LedgerError::InUse { .. } | LedgerError::Io { .. })) => return Err(error.into()),
            useless => {
                drop(useless);
                fs::remove_dir_all(&copy).with_context(|| format!("cannot delete {}", copy.display()))?;
                Ledger::open(&copy)?
            }
        };
        check_space(&copy, (bytes_in(dir) * GROWTH_MAX).saturating_sub(ledger.bytes()))?;
        let height = stock::copy(id, dir, &ledger, |height| say(id, format!("copying, at height {height}")))?.next();
        let (tip, file) = (ledger.tip().context("there is no block")?, stock::digests_file(&self.config.data_dir, id));
        Recent::read(&ledger, tip, usize::MAX, Recent::load(&file))?.save(&file)?;
        // Close the last segment now, so that the takeover opens this copy quickly. The channel is paused while it
        // does.
        ledger.close_segment()?;
        say(id, format!("verified and copied up to height {height}"));
        Ok(ledger)
    }

    fn judge(&mut self, config: &ChannelConfig, group: &OrderingGroup) -> anyhow::Result<()> {
        let (id, LoadedKeys { keys, client_tls, .. }) = (config.channel_id(), self.loaded);
        let (us, mut signers) = (keys.membership(group).and_then(|it| group.consenter(it.me)), Signers::default());
        let (mut obstacles, mut warnings) = keys.findings(config, us.is_some());
        match us {
            Some(us) => {
                signers.learn(us, keys.serialised());
                // Check the TLS keys only on type etcdraft. On type BFT the enrolment key vouches for other TLS keys.
                if us.identity.is_none() {
                    let server_key = keys.tls.load().as_ref().map(|key| key.spki_der().to_vec().into());
                    obstacles.extend(TlsKeys::new(client_tls.clone(), server_key).mismatch(us));
                }
            }
            None => warnings.push("no consenter has the keys of this node".to_owned()),
        }
        let known = Known { signers: &signers, settings: &self.config.group_settings };
        obstacles.extend(guard::flaws(config, known));
        if self.used.contains(&group.id()) {
            obstacles.push(self.draft_move(config)?);
        }
        warnings.extend(guard::warnings(config, known));
        let view = group.view();
        let weak_policy = guard::weak_policy(config).filter(|_| view.fault_model() == FaultModel::Byzantine);
        warnings.extend(weak_policy.map(|weak| format!("{weak}: raise it after the takeover")));
        if !view.is_founding_quorum(view.replicas().skip(1).collect()) {
            warnings.push("the takeover waits for every consenter: remove one that is lost before".to_owned());
        }
        warnings.iter().for_each(|warning| say(id, format!("WARNING: {warning}")));
        obstacles.iter().for_each(|obstacle| self.obstacles.add(id, obstacle));
        if obstacles.is_empty() {
            let role = us.map_or_else(|| "a follower".to_owned(), |us| format!("consenter {} of {}", us.id, view.n()));
            say(id, format!("ready for the takeover, as {role}"));
        }
        Ok(())
    }

    /// Writes a config update that gives the channel a new group, and returns the instructions for the operator. The
    /// old group must not be founded a second time, because its votes stay valid.
    fn draft_move(&self, config: &ChannelConfig) -> anyhow::Result<String> {
        let mut tree = config.bundle().tree().clone();
        set_incarnation(&mut tree, incarnation::unused(config, self.now).context("there is no higher incarnation")?)?;
        make_marks_portable(&mut tree)?;
        let file = self.config.data_dir.join(REHEARSAL).join(format!("{}.pb", config.channel_id()));
        let update = UpdateDraft::new(config.bundle(), &tree)?.envelope();
        private::write(&file, update).with_context(|| format!("cannot write {}", file.display()))?;
        Ok(format!(
            "this service has ordered with these consenters before, so it needs a new group: have the administrators sign \
             the update {} of one node, and send it to Fabric's orderers (docs/return-to-fabric.md#migrate-again)",
            file.display()
        ))
    }
}

/// The most that a ledger can be larger than Fabric's files of the same chain, as a factor. It holds the signatures of
/// a copied block twice.
const GROWTH_MAX: u64 = 2;
