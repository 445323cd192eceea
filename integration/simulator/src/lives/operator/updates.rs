//! The operator's updates of a configuration: those that move a channel, and careless ones.

use std::num::NonZeroU32;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Context as _;
use blockcutter::Command;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Known};
use channel_life::incarnation;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::{self, BatchEdit, ConsenterEdit, ConsenterSelector, NewConsenter};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{ChannelConfig, config_transaction, consenter_set};
use fabric_proto::msp::{FabricMspConfig, MspConfig};
use fabric_proto::{ChannelId, Envelope};
use mod_smart::settings::GroupSettings;
use prost::Message as _;

use super::{ATTEMPTS, Done, mishap, number_after, refused};
use crate::channel::updates;
use crate::checkers::Violation;
use crate::lives::certificates::{RENEWED, SECOND_AUTHORITY};
use crate::lives::chain::Era;
use crate::lives::{NODES, World};
use crate::queue::Place;

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Incarnation(NonZeroU32),
    BlockBytes(u32),
    /// The orderers' organisation renames the node OU of its orderers, or that of its peers.
    Unit {
        of_orderers: bool,
        number: u64,
    },
    /// The orderers' organisation gets a second authority.
    Authority,
    /// A consenter gets a certificate of that authority, for the key that it has.
    Certificate(Place),
    /// One node leaves, or returns, or takes the place of another.
    Consenters {
        leaves: Option<Place>,
        comes: Option<Place>,
    },
}

impl World {
    pub(super) fn raise_incarnation(&mut self, id: &ChannelId) -> Done {
        let now = self.peers.get(id).and_then(|peer| peer.newest.era.config.orderer_capabilities().incarnation());
        self.reconfigure(id, Change::Incarnation(now.map_or(NonZeroU32::MIN, |now| now.saturating_add(1))))
    }

    /// An update that moves nothing must pass.
    pub(super) fn check_update(&mut self, id: &ChannelId) -> Done {
        let change = Change::BlockBytes(200_000 + self.next_number() as u32);
        self.update(id, change)?.map_err(|why| refused("a harmless update", &why))?;
        self.settle()
    }

    /// He takes a refusal for an answer. Whatever passes must leave a channel that takes a further update.
    pub(super) fn update_carelessly(&mut self, id: &ChannelId) -> Done {
        self.announce("careless updates");
        let change = match self.random.u8(..4) {
            // The least that the allowlist takes, which is too little for a config block.
            0 => Change::BlockBytes(10 * 1024),
            1 => Change::BlockBytes(200_000 + self.next_number() as u32),
            _ => Change::Unit { of_orderers: self.random.bool(), number: self.next_number() },
        };
        if self.update(id, change)?.is_err() {
            self.count("careless updates refused");
            return Ok(());
        }
        self.settle()?;
        self.raise_incarnation(id)
    }

    /// In a group of three he may follow Fabric's procedure for a new key: the newcomer joins only after the update.
    pub(super) fn change_consenters(&mut self, id: &ChannelId, place: Place) -> Done {
        let Some(era) = self.peers.get(id).map(|peer| Rc::clone(&peer.newest.era)) else { return Ok(()) };
        let comes = (0..NODES).find(|place| era.replica_at(*place).is_none());
        let leaves = (comes != Some(place) && (comes.is_none() || self.random.bool())).then_some(place);
        self.late = comes.filter(|_| leaves.is_some()).map(|place| (place, id.clone()));
        if let Some((late, _)) = self.late {
            self.count("consenters replaced in a group of three");
            self.remove(late, id)?;
        }
        self.reconfigure(id, Change::Consenters { leaves, comes })?;
        self.late.take().map_or(Ok(()), |(late, _)| self.join_existing(late, id))
    }

    /// He removes consenters until one is left, and adds them again.
    pub(super) fn shrink_and_grow(&mut self, id: &ChannelId) -> Done {
        self.shrink_to_one(id)?
            .into_iter()
            .try_for_each(|place| self.reconfigure(id, Change::Consenters { leaves: None, comes: Some(place) }))
    }

    /// Returns those that he has asked to leave.
    pub(super) fn shrink_to_one(&mut self, id: &ChannelId) -> Result<Vec<Place>, Violation> {
        let Some(era) = self.peers.get(id).map(|peer| Rc::clone(&peer.newest.era)) else { return Ok(Vec::new()) };
        let members = self.in_some_order().into_iter().filter(|place| era.replica_at(*place).is_some());
        let leaving: Vec<Place> = members.skip(1).collect();
        self.announce("channels shrunk to one consenter");
        for &place in &leaving {
            self.reconfigure(id, Change::Consenters { leaves: Some(place), comes: None })?;
        }
        Ok(leaving)
    }

    fn reconfigure(&mut self, id: &ChannelId, wanted: Change) -> Done {
        self.begin("moves asked for");
        let (mut changes, mut is_calm) = (vec![wanted], false);
        for _ in 0..2 * ATTEMPTS {
            let Some(&change) = changes.last() else { return Ok(()) };
            let Err(why) = self.update(id, change)? else {
                changes.pop();
                self.settle()?;
                continue;
            };
            self.count("moves refused");
            self.note(|| format!("refused: {why}"));
            self.late.take().map_or(Ok(()), |(late, _)| self.join_existing(late, id))?;
            self.settle()?;
            // He mends the nodes and tries once more, before he applies the remedy.
            if std::mem::replace(&mut is_calm, true) {
                let to = number_after("incarnation --to ", &why).ok_or_else(|| refused("an update", &why))?;
                changes.retain(|change| matches!(change, Change::Consenters { .. }));
                changes.push(Change::Incarnation(to));
                self.count("remedies taken");
            }
        }
        changes.is_empty().then_some(()).ok_or_else(|| refused("an update", "each remedy leads to another refusal"))
    }

    /// Sends an update while clients send envelopes. Returns the refusal, or waits for the config block.
    pub(super) fn update(&mut self, id: &ChannelId, change: Change) -> Result<Result<(), String>, Violation> {
        let Some(route) = self.any_route(id) else { return Ok(Err("no node takes it".to_owned())) };
        let (era, number) = (Rc::clone(&route.era), self.next_number());
        let (envelope, next) = self.config_envelope(&era, change, number).map_err(mishap)?;
        let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
        if let Err(refusal) = guard::check_update(&era.config, &next, known) {
            return Ok(Err(refusal.to_string()));
        }
        let moves = !consenter_set::is_same(&era.config, &next);
        if moves && era.group.coming(&next).is_ok_and(|group| self.is_forgotten(&group)) {
            self.count("moves marked without a refusal");
            let to = incarnation::unused(&next, self.date()).unwrap_or(NonZeroU32::MAX);
            return Ok(Err(format!("the manual advises `channel update incarnation --to {to}` first")));
        }
        let processes = |world: &Self| (0..NODES).map(|it| Some(world.process(it)?.number)).collect::<Option<Vec<_>>>();
        let (before, is_new) =
            (processes(self), era.group.coming(&next).is_ok_and(|it| !self.histories.contains_key(&it.id())));
        if moves && let Err(why) = self.try_move(&era, &next) {
            if is_new && before.is_some() && before == processes(self) {
                return Err(Violation {
                    property: "liveness",
                    what: format!("a new group is refused although all nodes run: {why}"),
                });
            }
            return Ok(Err(why));
        }
        let sequence = route.base + era.config.sequence();
        let sent = self.submit(&route, Command::Config { channel: id.clone(), sequence, envelope });
        for _ in 0..self.random.u8(..4) {
            if self.random.bool() { self.broadcast_new(id) } else { _ = self.send_envelope(&route, true) }
        }
        self.wait_for("liveness", "the update is answered", |world| world.is_acknowledged(sent).is_some())?;
        if self.is_acknowledged(sent) == Some(false) {
            // It may still be ordered, so he looks at the chain before he does anything else.
            return self.settle().map(Ok);
        }
        let has_come = |world: &mut Self| world.peers.get(id).is_some_and(|peer| peer.newest.era.number > era.number);
        self.wait_for("acknowledged", "the update is in the chain", has_come)?;
        self.count(if moves { "moves" } else { "other updates" });
        Ok(Ok(()))
    }

    /// With the configuration in it.
    pub(super) fn config_envelope(
        &self,
        era: &Era,
        change: Change,
        number: u64,
    ) -> anyhow::Result<(Bytes, Arc<ChannelConfig>)> {
        let envelope = updates::wrap(&era.config, &self.draft(era, change)?, number)?;
        Ok((envelope.clone(), config_transaction::verify(&era.config, &Envelope::decode(envelope)?)?))
    }

    fn draft(&self, era: &Era, change: Change) -> anyhow::Result<Envelope> {
        let mut tree = era.config.bundle().tree().clone();
        let (leaves, comes) = match change {
            Change::Incarnation(to) => edit::set_incarnation(&mut tree, to).map(|()| (None, None))?,
            Change::BlockBytes(bytes) => BatchEdit { absolute_max_bytes: Some(bytes), ..BatchEdit::default() }
                .apply(&mut tree)
                .map(|_| (None, None))?,
            Change::Unit { of_orderers, number } => {
                edit_orderer_msp(&mut tree, |msp| rename_unit(msp, of_orderers, number)).map(|()| (None, None))?
            }
            Change::Authority => edit_orderer_msp(&mut tree, add_authority).map(|()| (None, None))?,
            Change::Certificate(place) => {
                let renewed = ConsenterEdit { identity_pem: Some(RENEWED[place].into()), ..ConsenterEdit::default() };
                edit::replace_consenter(&mut tree, &ConsenterSelector::Id(place as u32 + 1), &renewed)?;
                (None, None)
            }
            Change::Consenters { leaves, comes } => (leaves, comes),
        };
        let founder = |place: Place| self.blocks.get(&era.genesis)?.era.config.consenters().get(place).cloned();
        if let Some(it) = comes.and_then(founder) {
            let consenter = NewConsenter {
                id: Some(it.id),
                host: it.host,
                port: it.port,
                msp_id: it.msp_id,
                identity_pem: it.identity.map(|identity| identity.pem),
                client_tls_cert_pem: it.client_tls_cert.to_pem().into(),
                server_tls_cert_pem: it.server_tls_cert.to_pem().into(),
            };
            edit::add_consenter(&mut tree, &consenter)?;
        }
        if let Some(it) = leaves.and_then(founder) {
            edit::remove_consenter(&mut tree, &ConsenterSelector::Id(it.id))?;
        }
        Ok(Envelope::decode(UpdateDraft::new(era.config.bundle(), &tree)?.envelope())?)
    }
}

fn edit_orderer_msp(
    tree: &mut ConfigTree,
    edit: impl FnOnce(&mut FabricMspConfig) -> Option<()>,
) -> anyhow::Result<()> {
    let organisation = tree.root.as_mut().and_then(|root| root.groups.get_mut("Orderer")?.groups.values_mut().next());
    let value = &mut organisation.and_then(|it| it.values.get_mut("MSP")).context("no orderer MSP")?.value;
    let outer = MspConfig::decode(value.clone())?;
    let mut msp = FabricMspConfig::decode(outer.config.clone())?;
    edit(&mut msp).context("no node OUs")?;
    *value = MspConfig { config: msp.encode_to_vec().into(), ..outer }.encode_to_vec().into();
    Ok(())
}

fn rename_unit(msp: &mut FabricMspConfig, of_orderers: bool, number: u64) -> Option<()> {
    let units = msp.fabric_node_ous.as_mut()?;
    let unit = if of_orderers { &mut units.orderer_ou_identifier } else { &mut units.peer_ou_identifier };
    unit.as_mut()?.organizational_unit_identifier = format!("unit{number}");
    Some(())
}

/// An OU that names the first authority would not count in certificates of the second.
fn add_authority(msp: &mut FabricMspConfig) -> Option<()> {
    msp.root_certs.push(SECOND_AUTHORITY.into());
    msp.fabric_node_ous.as_mut()?.orderer_ou_identifier.as_mut()?.certificate.clear();
    Some(())
}
