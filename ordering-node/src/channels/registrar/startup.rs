//! Resumes the channels that were joined before the node started.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::GroupId;

use super::hosting::{Arrival, Joining};
use super::{Inner, Prepared};
use crate::channels::participation::ConsensusRelation;
use crate::fault::is_of_later_release;
use crate::operations::disk_space::is_lack_of_room;

impl Inner {
    /// Resumes the channels that were joined before the node started. Recovering a group needs all its channels at
    /// once, including those that have moved away. A group that orders none of them any more starts too: it may have
    /// envelopes to resubmit, or late members to serve.
    pub(super) async fn take_up(self: &Arc<Self>, joined: Vec<(ChannelId, Bytes)>) -> anyhow::Result<()> {
        let _change = self.change.lock().await;
        let mut groups: BTreeMap<GroupId, Joining> = BTreeMap::new();
        let inner = Arc::clone(self);
        let preparing = tokio::task::spawn_blocking(move || inner.prepare_all(joined));
        for (id, prepared) in preparing.await.context("taking up channels")? {
            let (former, channel) = match prepared {
                Ok(Prepared::Consenter(ready)) => {
                    let former = ready.former.clone();
                    match self.enter_consenter(*ready, Arrival::Here) {
                        Ok((joining, channel)) => {
                            add_to(&mut groups, joining);
                            (former, Some(channel))
                        }
                        Err(error) => {
                            self.leave_out(&id, &error);
                            continue;
                        }
                    }
                }
                Ok(Prepared::Follower(follower, former)) => {
                    self.follow(*follower);
                    (former, None)
                }
                // If it were shown as failed, the operator would remove it and join it again.
                Err(error) if is_of_later_release(&error) => return Err(error),
                // The node waits until there is disk space again.
                Err(error) if is_lack_of_room(&error) => return Err(error),
                Err(error) => {
                    self.leave_out(&id, &error);
                    continue;
                }
            };
            for joining in self.rejoin_former(&id, &former, channel.as_deref()) {
                add_to(&mut groups, joining);
            }
        }
        for joining in groups.into_values() {
            self.hosting.attach(joining).await?;
        }
        Ok(())
    }

    /// The node continues without this channel. Its missing blocks are fetched when it can be resumed.
    fn leave_out(&self, id: &ChannelId, error: &anyhow::Error) {
        tracing::error!(channel = %id, error = format!("{error:#}"), "the channel cannot be taken up");
        self.fail(id, ConsensusRelation::Other, format!("it cannot be taken up: {error:#}"));
    }
}

/// Collects the channels of one group, so that they are attached together.
fn add_to(groups: &mut BTreeMap<GroupId, Joining>, joining: Joining) {
    match groups.entry(joining.group.id()) {
        std::collections::btree_map::Entry::Occupied(mut known) => known.get_mut().add(joining),
        std::collections::btree_map::Entry::Vacant(place) => drop(place.insert(joining)),
    }
}
