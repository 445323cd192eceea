//! What an operator asks of a recovery, and what a step has done.

use std::path::PathBuf;

use fabric_channel::Consenter;
use fabric_proto::ChannelId;

use crate::commands::stopped::peers::PeerArgs;
use crate::commands::waiting::StartArgs;
use crate::groups::consenter_name::ConsenterName;

/// A step of the procedure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Step {
    /// Every operator: exchange blocks with the folder and the sources, and draft the update.
    Gather,
    /// One operator: make the recovery block from the update that the administrators have signed.
    Propose,
    /// Every operator: give up the old group for good, and sign the proposal.
    Sign,
    /// Every operator: store the proposal, once a quorum has signed it.
    Apply,
}

/// What an operator asks for.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Request {
    /// Take only this step. Without it: each step as soon as it is due, until the channels order.
    pub(crate) step: Option<Step>,
    /// The folder that the operators pass on. Use a new one for each recovery.
    #[arg(long, value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// The genesis block or a config block of a channel that this node has lost. The node trusts it.
    #[arg(long, value_name = "FILE")]
    pub(super) join: Vec<PathBuf>,
    /// Work only on this channel. Without it: on those in the folder, and `gather` on all of this node too.
    #[arg(long, value_name = "NAME")]
    pub(crate) channel: Vec<ChannelId>,
    /// Let the update remove the consenter with this id or HOST:PORT too, because its keys are lost.
    #[arg(long, value_name = "ID")]
    pub(crate) without: Vec<ConsenterName>,
    /// A frontend to read blocks from. The endpoints in the channel's configuration are always asked.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) orderer: Vec<String>,
    /// A copy of the folder `ledger` of a node, or `channels` of a standalone frontend.
    #[arg(long, value_name = "DIR")]
    pub(super) ledgers: Vec<PathBuf>,
    /// A folder with a folder for each channel, which holds files named NUMBER.block.
    #[arg(long, value_name = "DIR")]
    pub(super) blocks: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) peers: PeerArgs,
    #[command(flatten)]
    pub(crate) guide: GuideArgs,
}

/// The result of one recovery step for one channel.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) step: Step,
    pub(crate) channel: ChannelId,
    /// The number of the recovery block; for `gather`, of the newest certified block.
    pub(crate) block: u64,
    pub(crate) hash: [u8; 32],
}

impl Request {
    pub(super) fn removes(&self, consenter: &Consenter) -> bool {
        self.without.iter().any(|name| name.means(consenter))
    }
}

/// The flags that only a recovery without a step has.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Without a step")]
pub(crate) struct GuideArgs {
    /// The MSP folder of an administrator who signs the update, if that changes nothing else.
    #[arg(long, value_name = "DIR")]
    pub(super) admin_msp_dir: Option<PathBuf>,
    /// Its MSP ID. Default: that of this node.
    #[arg(long, value_name = "ID", requires = "admin_msp_dir")]
    pub(super) admin_msp_id: Option<String>,
    /// Do not wait for the consenter with this id or HOST:PORT. Blocks that only it has are lost.
    #[arg(long, value_name = "ID")]
    pub(super) absent: Vec<ConsenterName>,
    /// Give up the old group without asking.
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(crate) then: StartArgs,
}
