//! The command line. The doc comments of commands and options are its help texts.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use replica_host::files::value;

/// Reads, verifies, explains and updates the configuration of a channel, offline.
#[derive(Debug, Parser)]
#[command(name = "channel", version = env!("BUILT_VERSION"), about, propagate_version = true)]
#[command(after_help = "Exit code: 0 on success, 1 if something is invalid or would be refused, 2 on a usage error.")]
pub struct Arguments {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of `channel`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show a block, an envelope, a configuration or an update.
    ///
    /// `[v1]` is an element's version. Its modification policy is Admins unless another one is shown. Expired certificates
    /// are marked EXPIRED. No signature is verified, so whoever wrote the file can have chosen a block's time.
    Inspect(InspectArgs),
    /// Verify a chain of blocks, from its genesis block or from a trusted block; or evidence that a consenter voted twice.
    ///
    /// Blocks are verified in the order of their numbers, as a Fabric 3 peer does: number, previous hash, data hash,
    /// encoding and BlockValidation. Each config block is also recomputed from its update. The report names the first
    /// fault, and says how far the chain is valid. A genesis block alone also fails if nodes would refuse to join it.
    ///
    /// The time of the last valid block is shown if 2f + 1 consenters have validly signed their clocks, or one in a
    /// crash-only group. Unless the channel names its shared settings, f is taken as (n - 1) / 3, so the smallest
    /// certificates of a weighted or crash-only group may have too few clocks. On an etcdraft channel an organisation can
    /// issue itself any number of signers, so each orderer organisation counts as one clock. The span of the clocks is no
    /// bound on the error, because one malicious node can set it.
    Verify(VerifyArgs),
    /// Say what an update would change, who has signed it and who still has to.
    ///
    /// It also says why a signature does not count, and names faults that no signature can repair, such as an outdated
    /// version. It cannot see whether new consenters are reachable, or as whom the nodes of an etcdraft channel sign.
    Explain(ExplainArgs),
    /// Make, sign and wrap updates.
    ///
    /// An update is written only if it leads to a valid configuration under which the channel can go on. The report shows
    /// the changes, a WARNING for each loss of fault tolerance, and who has to sign.
    ///
    /// An address is HOST:PORT, with an IPv6 address in brackets. A certificate file that Fabric can read goes into the
    /// configuration unchanged, and any other as plain PEM. A private key in the file is left out.
    Update {
        /// The subcommand of `update`.
        #[command(subcommand)]
        command: UpdateCommand,
    },
}

/// Arguments of `inspect`.
#[derive(Debug, Args)]
pub struct InspectArgs {
    /// A file in Fabric's binary form.
    pub file: PathBuf,
    /// Print JSON as `configtxlator proto_decode` does, but peers' transactions stay in Base64.
    #[arg(long)]
    pub json: bool,
    /// Take the file for this, instead of recognising it.
    #[arg(long = "as", value_enum)]
    pub kind: Option<Kind>,
}

/// What a file can hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// `common.Block`
    Block,
    /// `common.Envelope`
    Envelope,
    /// `common.Config`
    Config,
    /// `common.ConfigUpdateEnvelope`
    UpdateEnvelope,
    /// `common.ConfigUpdate`
    Update,
}

/// Arguments of `verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Block files, or folders whose files ending in .block are taken; or files of evidence.
    #[arg(required = true)]
    pub blocks: Vec<PathBuf>,
    /// The genesis block; with --from-trusted the configuration block in force there; for evidence, any
    /// configuration block with the consenters of that time.
    #[arg(long)]
    pub genesis: PathBuf,
    /// Begin at block N, whose header has this hash (hex), instead of block 0.
    #[arg(long, value_name = "N:HASH")]
    pub from_trusted: Option<String>,
}

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// The latest configuration block of the channel, or its Config message.
    #[arg(long)]
    pub config: PathBuf,
    /// The update: a CONFIG_UPDATE envelope, a ConfigUpdateEnvelope or a ConfigUpdate.
    #[arg(long)]
    pub update: PathBuf,
}

/// Steps of an update.
#[derive(Debug, Subcommand)]
pub enum UpdateCommand {
    /// Change how blocks are cut.
    BatchSize(BatchSizeArgs),
    /// Change where clients find the orderers of an organisation.
    Endpoints(EndpointsArgs),
    /// Change which policy governs a resource of the peers.
    Acl(AclArgs),
    /// Add or remove an organisation.
    Org {
        /// The subcommand of `update org`.
        #[command(subcommand)]
        command: OrgCommand,
    },
    /// Add, remove or replace an ordering node.
    ///
    /// On a BFT channel, this also updates BlockValidation. On an etcdraft channel, consenters have no id, MSP or
    /// identity, and only one may change at a time.
    Consenter {
        /// The subcommand of `update consenter`.
        #[command(subcommand)]
        command: ConsenterCommand,
    },
    /// Compute the update from one configuration to another.
    Compute(ComputeArgs),
    /// Add the signature of an administrator to update files, in place.
    Sign(SignArgs),
    /// Wrap a signed update in the outer envelope that Broadcast takes.
    #[command(alias = "submit-ready")]
    Wrap(WrapArgs),
    /// Move the channel to another ordering group of the same consenters.
    Incarnation(IncarnationArgs),
    /// Give the channel's group marks the form that Fabric's orderers accept.
    PortableMarks(DraftArgs),
}

/// The input and output files of a command that makes an update.
#[derive(Debug, Args)]
pub struct DraftArgs {
    /// The latest configuration block of the channel, or its Config message.
    #[arg(long)]
    pub config: PathBuf,
    /// The channel; needed only if --config is a Config message, which does not say.
    #[arg(long)]
    pub channel: Option<String>,
    /// Where to write the unsigned CONFIG_UPDATE envelope.
    #[arg(long, short)]
    pub out: PathBuf,
}

/// Arguments of `update incarnation`.
#[derive(Debug, Args)]
pub struct IncarnationArgs {
    /// The number in the group mark. By default one above the present one.
    #[arg(long)]
    pub to: Option<NonZeroU32>,
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
}

/// Arguments of `update batch-size`.
#[derive(Debug, Args)]
#[group(id = "limits", required = true, multiple = true, args = ["max_messages", "absolute_bytes", "preferred_bytes", "timeout"])]
pub struct BatchSizeArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// Envelopes in a block.
    #[arg(long, value_parser = count)]
    pub max_messages: Option<u32>,
    /// Size above which an envelope is refused: 103809024, 99 MB.
    #[arg(long, value_parser = size)]
    pub absolute_bytes: Option<u32>,
    /// Size at which a block is cut: 524288, 512 KB.
    #[arg(long, value_parser = size)]
    pub preferred_bytes: Option<u32>,
    /// How long an envelope waits for its block to fill: 2s, 500ms.
    #[arg(long)]
    pub timeout: Option<String>,
}

/// Arguments of `update endpoints`.
#[derive(Debug, Args)]
pub struct EndpointsArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The organisation as it is called in the group /Channel/Orderer.
    #[arg(long)]
    pub org: String,
    /// All its addresses, host:port, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    pub set: Vec<String>,
}

/// Arguments of `update acl`.
#[derive(Debug, Args)]
#[group(id = "acls", required = true, multiple = true, args = ["set", "unset"])]
pub struct AclArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// RESOURCE=POLICY, for example peer/Propose=/Channel/Application/Writers; may be repeated.
    #[arg(long)]
    pub set: Vec<String>,
    /// A resource to give back to the peers' own rule; may be repeated.
    #[arg(long)]
    pub unset: Vec<String>,
}

/// Updates about organisations.
#[derive(Debug, Subcommand)]
pub enum OrgCommand {
    /// Add an organisation.
    ///
    /// One that is made from an MSP folder gets the policies of Fabric's sample profiles. A JSON definition brings its own.
    Add(OrgAddArgs),
    /// Remove an organisation.
    Remove(OrgRemoveArgs),
}

/// The name of an organisation, with the side of the channel that it is on.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct OrgName {
    /// Name of an organisation that runs peers.
    #[arg(long, value_name = "NAME")]
    pub application: Option<String>,
    /// Name of an organisation that runs orderers.
    #[arg(long, value_name = "NAME")]
    pub orderer: Option<String>,
}

/// Arguments of `update org add`.
#[derive(Debug, Args)]
pub struct OrgAddArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The organisation to add.
    #[command(flatten)]
    pub name: OrgName,
    /// JSON as `configtxgen -printOrg` prints it, or an MSP folder (then with --msp-id).
    #[arg(long, visible_alias = "msp-dir")]
    pub definition: PathBuf,
    /// The MSP ID, for an MSP folder.
    #[arg(long, alias = "mspid", value_parser = msp_id)]
    pub msp_id: Option<String>,
    /// Addresses of its orderers, host:port, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pub endpoints: Vec<String>,
    /// Addresses of its anchor peers, host:port, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pub anchor_peers: Vec<String>,
}

/// Arguments of `update org remove`.
#[derive(Debug, Args)]
pub struct OrgRemoveArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The organisation to remove.
    #[command(flatten)]
    pub name: OrgName,
}

/// Updates about ordering nodes.
#[derive(Debug, Subcommand)]
pub enum ConsenterCommand {
    /// Add an ordering node.
    Add(ConsenterAddArgs),
    /// Remove an ordering node.
    Remove(ConsenterRemoveArgs),
    /// Give an ordering node other certificates or another address.
    Replace(ConsenterReplaceArgs),
}

/// Arguments of `update consenter add`.
#[derive(Debug, Args)]
pub struct ConsenterAddArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// Its id (BFT); without one, the number after the greatest.
    #[arg(long)]
    pub id: Option<u32>,
    /// Where other nodes reach it, host:port.
    #[arg(long)]
    pub address: String,
    /// Its organisation's MSP ID (BFT).
    #[arg(long, alias = "mspid", value_parser = msp_id)]
    pub msp_id: Option<String>,
    /// Its signing certificate, a PEM file (BFT).
    #[arg(long)]
    pub identity: Option<PathBuf>,
    /// Its TLS certificate as a client, a PEM file.
    #[arg(long)]
    pub client_tls: PathBuf,
    /// Its TLS certificate as a server, a PEM file.
    #[arg(long)]
    pub server_tls: PathBuf,
    /// Add also an address for clients: ORG=host:port.
    #[arg(long, value_name = "ORG=HOST:PORT")]
    pub endpoint: Option<String>,
}

/// Selects an ordering node by id or address.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ConsenterName {
    /// By its id; on type etcdraft by its position, counted from 1.
    #[arg(long)]
    pub id: Option<u32>,
    /// By the address at which other nodes reach it, host:port.
    #[arg(long)]
    pub at: Option<String>,
}

/// Arguments of `update consenter remove`.
#[derive(Debug, Args)]
pub struct ConsenterRemoveArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The ordering node to remove.
    #[command(flatten)]
    pub name: ConsenterName,
    /// Remove also an address for clients: ORG=host:port. Any text is taken, so that a bad address can be removed.
    #[arg(long, value_name = "ORG=HOST:PORT")]
    pub endpoint: Option<String>,
}

/// Arguments of `update consenter replace`.
#[derive(Debug, Args)]
pub struct ConsenterReplaceArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The ordering node to change.
    #[command(flatten)]
    pub name: ConsenterName,
    /// Its new address for other nodes, host:port.
    #[arg(long)]
    pub address: Option<String>,
    /// Its new MSP ID (BFT).
    #[arg(long, alias = "mspid", value_parser = msp_id)]
    pub msp_id: Option<String>,
    /// Its new signing certificate, a PEM file (BFT).
    #[arg(long)]
    pub identity: Option<PathBuf>,
    /// Its new TLS certificate as a client, a PEM file.
    #[arg(long)]
    pub client_tls: Option<PathBuf>,
    /// Its new TLS certificate as a server, a PEM file.
    #[arg(long)]
    pub server_tls: Option<PathBuf>,
}

/// Arguments of `update compute`.
#[derive(Debug, Args)]
pub struct ComputeArgs {
    /// The present configuration and the output file.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// The configuration as it shall be: a Config message or a configuration block.
    #[arg(long)]
    pub to: PathBuf,
}

/// The identity that signs.
#[derive(Debug, Args)]
pub struct SignerArgs {
    /// The MSP folder of the one who signs, with signcerts and keystore.
    #[arg(long, alias = "msp")]
    pub msp_dir: PathBuf,
    /// The MSP ID of the one who signs.
    #[arg(long, alias = "mspid", value_parser = msp_id)]
    pub msp_id: String,
}

/// Arguments of `update sign`.
#[derive(Debug, Args)]
pub struct SignArgs {
    /// The administrator that signs.
    #[command(flatten)]
    pub signer: SignerArgs,
    /// Update files; each is replaced by itself with one signature more.
    #[arg(required = true)]
    pub files: Vec<PathBuf>,
}

/// Arguments of `update wrap`.
#[derive(Debug, Args)]
pub struct WrapArgs {
    /// The sender, which must satisfy the channel's Writers policy.
    #[command(flatten)]
    pub signer: SignerArgs,
    /// The update.
    pub file: PathBuf,
    /// Where to write the envelope; without it the file is replaced.
    #[arg(long, short)]
    pub out: Option<PathBuf>,
}

fn count(text: &str) -> Result<u32, &'static str> {
    value::number(value::unpadded(text))
}

fn size(text: &str) -> Result<u32, &'static str> {
    u32::try_from(value::bytes(value::unpadded(text))?)
        .map_err(|_| "is more than a configuration can hold, which is below 4 GB")
}

/// Parses an MSP ID, and refuses quotes and white space around it. If a script left them in, they would become part of
/// the name in the channel.
fn msp_id(text: &str) -> Result<String, &'static str> {
    let is_plain = !text.is_empty() && value::unquoted(text) == text;
    is_plain.then(|| text.to_owned()).ok_or("is empty, or has quotes or white space around it")
}
