//! Starts one ordering group at this node: the ordering service on a replica of `replica-host`.

use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use block_store::group::OrderingGroup;
use blockcutter::{Ordering, Verification};
use bytes::Bytes;
use channel_life::life::Departures;
use frontend_shim::admission::authentication::{Authentication, Timing};
use frontend_shim::identity::signing::SigningIdentity;
use mod_smart::replica::Founding;
use mod_smart::{Limits, ReplicaId};
use replica_host::StartError;
use replica_host::journal::{Durability, Format};
use replica_host::keys::VoteKey;
use replica_host::log::pace::LogPace;
use replica_host::mesh::{MeshEvent, MeshHandle};
use replica_host::net::directory::Directory;
use replica_host::replica::clock::Clock;
use replica_host::replica::{ReplicaBuilder, ReplicaHandle, ReplicaSetup};
use replica_host::work_pool::WorkPool;
use tokio::sync::{Semaphore, mpsc, watch};

use crate::execution::application::{Application, ApplicationCounts};
use crate::execution::catch_up::{BlockCatchUp, BlockSource, CatchUpLimits, CatchUpSetup};
use crate::execution::cut_times::CutTimes;
use crate::execution::hosted::{Control, OrderingService};
use crate::execution::joined::JoinedChannels;
use crate::execution::observer::Observer;
use crate::execution::opening_votes::OpeningVotes;
use crate::execution::own_requests::{OwnRequests, own_requests};
use crate::execution::resubmission::{Resubmissions, SpoolIndex};
use crate::execution::signer;
use crate::execution::signer::{BLOCKS_SIGNING_MAX, BlockSigner};
use crate::execution::validator::BodyValidator;
use crate::fault::Faults;
use crate::keys::NodeKeyring;
use crate::sessions::{PUSH_SIGNATURES_MAX, SessionHost, SessionTable};
use crate::tasks::spawn;

/// Everything needed to run a group at this node.
#[derive(Debug)]
pub struct GroupSetup {
    /// This node's replica id in the group.
    pub me: ReplicaId,
    /// The group's members and settings.
    pub group: Arc<OrderingGroup>,
    pub limits: Limits,
    /// Checkpoints live below this folder.
    pub dir: PathBuf,
    pub journal_dir: PathBuf,
    /// Whether the journal waits for the disk.
    pub durability: Durability,
    /// The group's channels that this node has joined. Recovery needs those in the set at the start. Later ones are
    /// added through [`ReplicaHandle::control`].
    pub channels: JoinedChannels,
    /// The keys of members and frontends.
    pub keyring: Arc<NodeKeyring>,
    /// The members' current TLS keys and addresses.
    pub members: Arc<Directory>,
    /// The key that signs this node's consensus votes.
    pub vote_key: Arc<VoteKey>,
    /// The identity that signs this node's blocks.
    pub identity: Arc<SigningIdentity>,
    /// The links to the other members, and the events that arrive on them.
    pub mesh: (MeshHandle, mpsc::Receiver<MeshEvent>),
    /// The nodes to fetch missing blocks from.
    pub sources: Vec<BlockSource>,
    /// The thread pool that verifies clients' requests.
    pub verify: WorkPool,
    /// The thread pool that verifies the other members' messages. Its threads mostly sleep, and so run at once however
    /// many client requests wait. A proposal queued behind requests would slow the group down as load grows.
    pub hear: WorkPool,
    /// The thread pool that signs blocks.
    pub sign: WorkPool,
    /// Whether this node verifies clients' signatures itself, or trusts the frontends to have done so.
    pub verification: Verification,
    /// Whether frontends with expired certificates may read.
    pub authentication: Authentication,
    /// Takes the envelopes of moved channels for resubmission.
    pub left_overs: Resubmissions,
    pub faults: Faults,
}

/// A running group.
#[derive(Debug)]
pub struct GroupHandle {
    /// The group's replica at this node. Channels are added and removed through its `control`.
    pub replica: ReplicaHandle<Control>,
    /// The state that the group's frontend sessions share.
    pub sessions: Arc<SessionHost>,
    /// The counters of the group's application.
    pub counts: watch::Receiver<ApplicationCounts>,
    /// Blocks that are missing and being fetched.
    pub catch_up: BlockCatchUp,
}

/// Recovers the state of a group and starts its tasks. They end, one after the other, once its mesh is closed.
///
/// The group reports its requests and decisions to `observer`. The registrar submits requests through the returned
/// [`OwnRequests`].
///
/// # Errors
/// See [`ReplicaBuilder::start`].
pub(crate) async fn start(
    setup: GroupSetup,
    observer: Observer,
    founding: Founding,
    departures: Arc<ArcSwap<Departures>>,
    spooled: SpoolIndex,
) -> anyhow::Result<(GroupHandle, OwnRequests)> {
    let (own_requests, decided_signal, bodies) = own_requests();
    let GroupSetup { me, group, channels, keyring, verify, sign, faults, .. } = setup;
    let (view, mesh) = (group.view().clone(), setup.mesh.0.clone());
    let (signer, cut_times) = (BlockSigner::new(setup.identity), CutTimes::default());
    let (signing, jobs) = mpsc::channel(BLOCKS_SIGNING_MAX);
    spawn(signer::run(jobs, signer.clone().timed_by(cut_times.clone()), sign.clone(), faults.clone()));

    let catch_up = BlockCatchUp::new(CatchUpSetup {
        group: Arc::clone(&group),
        sources: setup.sources,
        signer: signer.clone(),
        // Each fetched block is signed too. If the key is in an HSM, use the signing pool, so that waiting for the HSM
        // does not hold up clients' requests.
        verify: if signer.is_in_token() { sign.clone() } else { verify.clone() },
        faults: faults.clone(),
        limits: CatchUpLimits::default(),
    });
    let (in_force, validator) = BodyValidator::new(setup.verification);
    let validator = validator.among(keyring.levels().members().clone()).with_known_envelopes(&channels);
    let (table, (counts_sender, counts)) = (Arc::new(SessionTable::default()), watch::channel(Default::default()));
    let replica_setup = ReplicaSetup {
        me,
        view: view.clone(),
        limits: setup.limits,
        dir: setup.dir,
        journal_dir: setup.journal_dir,
        durability: setup.durability,
        vote_key: setup.vote_key,
        mesh: setup.mesh,
        validator: Arc::new(validator.clone()),
        clients: table.clone(),
        client_pool: verify.clone(),
        member_pool: setup.hear,
        faults: faults.clone(),
    };
    let make = |snapshot: Option<Bytes>| {
        let empty = empty_state(&group);
        let ordering = match snapshot {
            Some(snapshot) => empty.successor(snapshot)?,
            None => empty,
        };
        let (channels, signing, catch_up) = (channels.clone(), signing.clone(), catch_up.clone());
        // Use a steady clock: overload of this node must not delay cutting a block at the batch timeout.
        let (clock, in_force, resubmissions) = (Clock::start(), in_force.clone(), setup.left_overs.clone());
        let application = Application::new(ordering, channels, signing, catch_up, clock, in_force, resubmissions)?;
        let application = application.with_observer(observer.clone()).with_cut_times(cut_times.clone());
        if view.n() == 1 {
            report_short_ledgers(&application);
        }
        counts_sender.send_replace(application.counts());
        let (mesh, keyring, counts) = (mesh.clone(), Arc::clone(&keyring), counts_sender.clone());
        Ok(OrderingService {
            application,
            me,
            mesh,
            keyring,
            opening_votes: OpeningVotes::new(),
            decided_signal: decided_signal.clone(),
            counts,
        })
    };
    let builder = ReplicaBuilder::new(replica_setup).journal_format(Format::Packed);
    let builder = builder.enlarging_batches_once(in_force.has_large_batches());
    let starting = builder.founding(founding).submitting(bodies).start(make);
    let replica = starting.await.map_err(StartError::into_cause)?;

    let sessions = Arc::new(SessionHost {
        me,
        view,
        parameters: group.handshake_parameters(),
        group,
        members: setup.members,
        configured: watch::Sender::new(0),
        keyring,
        timing: Timing { authentication: setup.authentication, ..Timing::default() },
        channels,
        departures,
        spooled,
        signer,
        sign,
        push_signing_permits: Arc::new(Semaphore::new(PUSH_SIGNATURES_MAX)),
        verify,
        validator,
        inbox: replica.inbox.clone(),
        status: replica.status.clone(),
        protocol: Arc::clone(&replica.protocol),
        table,
        observer,
        pruned_pace: LogPace::default(),
        no_right_pace: LogPace::default(),
    });
    let following = Arc::clone(&sessions);
    spawn(async move { following.follow_configurations().await });
    Ok((GroupHandle { replica, sessions, counts, catch_up }, own_requests))
}

/// The state of a group that has decided nothing.
pub(crate) fn empty_state(group: &OrderingGroup) -> Ordering {
    let view = group.view().clone();
    match (group.bars_earlier_releases(), group.has_marks()) {
        (true, _) => Ordering::without_earlier_releases(view),
        (false, true) => Ordering::new(view),
        (false, false) => Ordering::without_marks(view),
    }
}

/// In a group with a single member, reports each ledger that lacks blocks which the group's state records. The channel
/// stays in the group, so that the blocks in the journal are queued behind the gap. It is stuck unless an endpoint
/// supplies the missing blocks.
fn report_short_ledgers(application: &Application) {
    for (channel, height) in application.ledgers() {
        let (id, held) = (channel.served.id(), channel.ledger.height());
        if held < height {
            let why = format!(
                "its ledger holds {held} blocks, this node has ordered {height}, and there is no other consenter; \
                 unless an endpoint of the channel gives them, {LOST_END_REMEDY}"
            );
            tracing::error!(channel = %id, "the channel cannot go on: {why}");
            channel.ledger.note_shortfall(why);
        }
    }
}

/// What to do when the only consenter of a channel has lost its newest blocks.
pub(crate) const LOST_END_REMEDY: &str = "restore the ledger from a backup that has them, or recover the channel from a \
                                          peer (docs/disaster-recovery.md)";
