//! Every item that the library crates of the first release export.
//! The compiler is the test.
//!
//! A few inner parts of the node are missing: see docs/upgrading.md#programs-for-010.
#![allow(unused_imports, deprecated)]

use blockcutter::admission::{
    CommandReject as _, Configurations as _, EnvelopeReject as _, Objection as _, Verification as _, admit_config as _,
    admit_envelope as _, check as _, judge as _, permit as _,
};
use blockcutter::ahead::Ahead as _;
use blockcutter::asks::{GenesisDigest as _, OpeningAsk as _, OpeningAsks as _, genesis_digest as _};
use blockcutter::bundle::BundleBuilder as _;
use blockcutter::chain::{Chain as _, OpenCut as _, Tip as _};
use blockcutter::command::{Command as _, CommandError as _, decode as _, encode as _};
use blockcutter::config_block::{ConfigBlock as _, ConfigBlockReject as _, cut_timeout as _, without_signatures as _};
use blockcutter::cutter::{Arrival as _, Cuts as _, Cutter as _, Row as _, row as _};
use blockcutter::limits::{
    ASKS_PER_REPLICA_MAX as _, BODY_BYTES_MAX as _, CHANNELS_MAX as _, COMMANDS_MAX as _, CONFIG_BLOCK_BYTES_MAX as _,
    ENVELOPES_MAX as _, ORDERED_DIGESTS_MAX as _,
};
use blockcutter::ordered::{EnvelopeDigest as _, OrderedDigests as _};
use blockcutter::ordering::Ordering as _;
use blockcutter::output::{CutBlock as _, Output as _, SkipReason as _};
use blockcutter::snapshot::RestoreError as _;
use blockcutter::timers::CutTimers as _;
use blockcutter::{
    Ahead as _, BundleBuilder as _, Chain as _, Command as _, CommandError as _, CommandReject as _,
    ConfigBlockReject as _, Configurations as _, CutBlock as _, CutTimers as _, Cutter as _, EnvelopeReject as _,
    GenesisDigest as _, Objection as _, OpenCut as _, OpeningAsk as _, Ordering as _, Output as _, RestoreError as _,
    SkipReason as _, Tip as _, Verification as _, check as _, judge as _,
};
use channel_tool::arguments::{
    AclArgs as _, Arguments as _, BatchSizeArgs as _, Command as _, ComputeArgs as _, ConsenterAddArgs as _,
    ConsenterCommand as _, ConsenterName as _, ConsenterRemoveArgs as _, ConsenterReplaceArgs as _, DraftArgs as _,
    EndpointsArgs as _, ExplainArgs as _, InspectArgs as _, Kind as _, OrgAddArgs as _, OrgCommand as _, OrgName as _,
    OrgRemoveArgs as _, SignArgs as _, SignerArgs as _, UpdateCommand as _, VerifyArgs as _, WrapArgs as _,
};
use channel_tool::{Usage as _, describe as _, exit_code as _, run as _};
use fabric_channel::authoring::edit::{
    BatchEdit as _, ConsenterEdit as _, ConsenterSelector as _, EditError as _, NewConsenter as _,
    OrganizationSide as _, add_consenter as _, add_organization as _, application_organization as _, endpoints as _,
    orderer_organization as _, remove_consenter as _, remove_organization as _, replace_consenter as _, set_acl as _,
    set_endpoints as _, unset_acl as _,
};
use fabric_channel::authoring::{
    Content as _, Difference as _, NoDifference as _, Outcome as _, OutcomeFlaw as _, SignedUpdate as _,
    SignedUpdateError as _, UpdateDraft as _, UpdateSets as _, compute_update as _, differences as _,
};
use fabric_channel::config_change::{
    ChangeError as _, ConfigChange as _, OrderableError as _, RecomputeError as _, ResourcesError as _,
};
use fabric_channel::config_transaction::{
    ConfigTransactionReject as _, EnvelopeSigner as _, SignError as _, verify as _, wrap as _,
};
use fabric_channel::config_tree::{
    ConfigTree as _, Group as _, PolicyBody as _, PolicyEntry as _, TreeError as _, UnknownFields as _, Value as _,
};
use fabric_channel::consenter_set::{MoveError as _, check as _, is_same as _, kept as _};
use fabric_channel::filters::{
    FilterReject as _, ReaderReject as _, Unsatisfied as _, Unverified as _, begin as _, check as _, check_all as _,
    check_reader as _, check_size as _, expires_at as _, is_in_maintenance as _,
};
use fabric_channel::go_duration::{DurationError as _, format as _, parse_non_negative as _, parse_positive as _};
use fabric_channel::join_block::{JoinBlockError as _, read as _};
use fabric_channel::limits::{
    BLOCK_SIGNATURES_MAX as _, CHAIN_SIGNATURE_CHECKS_MAX as _, CONFIG_ELEMENTS_MAX as _, CONSENTERS_MAX as _,
    GROUP_DEPTH_MAX as _, KNOWN_IDENTITIES_BYTES_MAX as _, KNOWN_IDENTITIES_MAX as _, KNOWN_IDENTITY_BYTES_MAX as _,
    POLICY_DEPTH_MAX as _, POLICY_TEXT_BYTES_MAX as _, PREPARED_KEYS_MAX as _, SIGNATURES_TOGETHER_MAX as _,
    UNAUTHORISED_SHOWN_MAX as _, UPDATE_SIGNATURES_MAX as _,
};
use fabric_channel::update::{
    ElementKey as _, ElementKind as _, ProposedConfig as _, SignatureReport as _, Unauthorised as _,
    UnauthorisedElement as _, UpdateError as _, UpdateSet as _, ValidationError as _, propose as _, validate as _,
};
use fabric_channel::{
    ApplicationCapabilities as _, ApplicationGroup as _, ApplicationOrganizationProfile as _, BatchSize as _,
    BftOptions as _, BftOptionsError as _, BftUpdateError as _, BlockPolicy as _, BlockReject as _, BlockVerifier as _,
    Bundle as _, BundleError as _, Certificate as _, CertificateError as _, ChainError as _, ChannelCapabilities as _,
    ChannelConfig as _, ConfigChange as _, ConfigContent as _, ConfigError as _, ConsensusState as _,
    ConsensusType as _, Consenter as _, ConsenterIdentity as _, ConsenterProfile as _, ConsentersError as _,
    CrlError as _, Curve as _, DataError as _, EntryError as _, ExpiryCheck as _, GenesisCapabilities as _,
    GenesisProfile as _, Identity as _, IdentityError as _, IdentityKey as _, ImplicitMetaPolicy as _,
    InvalidIdentity as _, KeyAlgorithm as _, KeyError as _, LeaderRotation as _, MaintenanceError as _, Member as _,
    Msp as _, MspError as _, MspMaterial as _, MspVersion as _, Msps as _, MspsError as _, NodeOus as _,
    OptionsFlaw as _, OrdererCapabilities as _, OrdererGroup as _, OrdererOrganization as _,
    OrdererOrganizationProfile as _, OuIdentifier as _, Policy as _, PolicyError as _, PolicyFit as _,
    PolicyFitError as _, PolicyTree as _, PolicyTreeError as _, Principal as _, PublicKey as _, RaftMetadataError as _,
    Reject as _, Role as _, SanitiseError as _, Shortfall as _, SignatureError as _, SignaturePolicy as _,
    SignedData as _, SubShortfall as _, TransitionError as _, VerifiedSigner as _, bft_quorum as _,
    derived_bft_policy as _, name_consenters as _, policy_fit as _, serialise as _,
};
use fabric_proto::block::{
    EntriesError as _, SLOT_COUNT as _, Slot as _, check_entries as _, data_hash as _, header_der as _,
    header_hash as _, is_config as _,
};
use fabric_proto::canonical::{CanonicalError as _, canonicalize as _, check_canonical as _, encode as _};
use fabric_proto::low_s::{Curve as _, SignatureFormError as _, is_low_s as _, to_low_s as _};
use fabric_proto::metadata::{
    MetadataError as _, SignerHeader as _, block_metadata as _, last_config_index as _, metadata_value as _,
    ordered_by as _, parse_signatures_slot as _, signature_preimage as _, signatures_slot as _,
};
use fabric_proto::{ChannelId as _, ChannelIdError as _, Envelope as _, EnvelopeError as _};
use frontend_shim::admission::{
    Admissible as _, Admitted as _, Judged as _, Refusal as _, Rules as _, Signer as _, judge_all as _,
};
use frontend_shim::authentication::{Authentication as _, Clock as _, Moment as _};
use frontend_shim::block_body::read_body as _;
use frontend_shim::block_reading::{
    ANSWER_BYTES_MAX as _, Ask as _, BLOCKS_MAX as _, GivenBlock as _, LINKS_MAX as _, Told as _,
};
use frontend_shim::broadcast::{Answers as _, BroadcastDesk as _, Order as _, Submit as _, SubmitError as _};
use frontend_shim::certainty::{Certainty as _, Support as _};
use frontend_shim::certificate::{CertificateJudge as _, JudgeError as _, Verdict as _};
use frontend_shim::channels::{
    Channel as _, ChannelState as _, Channels as _, ChannelsError as _, UnsyncedLedger as _,
};
use frontend_shim::client::{AtomicBroadcastClient as _, broadcast_response as _, deliver_response as _};
use frontend_shim::config::{ChannelSettings as _, ListenerSettings as _, Settings as _, SettingsError as _};
use frontend_shim::config_update::{WrappedUpdate as _, wrap_update as _};
use frontend_shim::counters::{
    ChannelCounters as _, FrontendCounters as _, Grievance as _, NodeCounters as _, NodeRecord as _,
};
use frontend_shim::deliver::{ClientConnection as _, DeliverDesk as _, TlsBinding as _};
use frontend_shim::directory::{Contact as _, Contacts as _, DialError as _, Directory as _};
use frontend_shim::eras::{Era as _, HistoryError as _, config_of as _, era_of as _, eras as _, last_config as _};
use frontend_shim::frame::{
    Bodies as _, CHANNELS_MAX as _, Hello as _, Opened as _, Push as _, Read as _, RequestAnswer as _, ToFrontend as _,
    ToNode as _, VERSION as _, Welcome as _, body_source as _,
};
use frontend_shim::framing::{
    COALESCE_BYTES as _, FRAME_BYTES_MAX as _, Frame as _, FrameError as _, FrameReader as _, FrameWriter as _,
    HELLO_FRAME_BYTES_MAX as _, encode_frame as _,
};
use frontend_shim::frontend::{
    Frontend as _, FrontendError as _, FrontendHandle as _, FrontendSetup as _, NodeAddress as _, NodeEndpoint as _,
};
use frontend_shim::group::{GroupError as _, OrderingGroup as _, ordering_group as _, ordering_group_after as _};
use frontend_shim::group_policy::{WhyNot as _, only_quorums_are_believed as _};
use frontend_shim::group_settings::{
    Difference as _, FaultModel as _, GroupSettings as _, Misfit as _, SettingKey as _, SettingsFlaw as _,
    Settled as _, WrittenSettings as _,
};
use frontend_shim::group_terms::GroupTerms as _;
use frontend_shim::keys::{Credential as _, FrontendKey as _, KeyError as _, verify_frontend as _};
use frontend_shim::ledger::{
    Heights as _, Ledger as _, LedgerError as _, LedgerOptions as _, Link as _, MalformedBlock as _, Missing as _,
    StoredBlock as _, Tip as _,
};
use frontend_shim::limits::{
    BROADCAST_OUTSTANDING_MAX as _, CANCELLED_STREAMS_WAITING_MAX as _, CHANNELS_MAX as _,
    CONNECTION_WINDOW_BYTES as _, CONNECTIONS_MAX as _, DELIVER_BYTES_IN_FLIGHT as _, DELIVER_REQUEST_BYTES_MAX as _,
    JUDGED_BYTES_MAX as _, JUDGED_OVERHEAD_BYTES as _, KEEPALIVE_INTERVAL as _, KEEPALIVE_TIMEOUT as _,
    LEDGER_BACKLOG_BLOCKS_MAX as _, LEDGER_BACKLOG_BYTES_MAX as _, LEDGER_CACHE_BYTES_MAX as _,
    LEDGER_OPEN_FILES_MAX as _, LEDGER_RECORD_BYTES_MAX as _, LEDGER_SEGMENT_BYTES as _, LEDGER_SYNC_INTERVAL as _,
    MESSAGE_BYTES_MAX as _, PREFACE_TIMEOUT as _, STREAM_WINDOW_BYTES as _, STREAMS_MAX as _,
    STREAMS_PER_CONNECTION_MAX as _, THROTTLED_CLIENTS_MAX as _, TIMESTAMP_WINDOW as _, UPDATE_OVERHEAD_BYTES as _,
    UPDATES_BYTES_MAX as _,
};
use frontend_shim::local_msp::{KeyError as _, LocalMsp as _};
use frontend_shim::node_limits::{
    ANSWERS_WAITING_MAX as _, BODY_AFTER_MAX as _, BODY_AFTER_MIN as _, BODY_BYTES_PER_NODE_MAX as _,
    BUNDLE_BYTES_MAX as _, BUNDLE_ENVELOPES_MAX as _, BUNDLE_FOLLOWED_WITHIN as _, BUNDLE_WAIT_MAX as _,
    BUNDLES_APART as _, COMPLAINT_INTERVAL as _, ENVELOPE_OVERHEAD_BYTES as _, LEDGER_RETRY_AFTER as _,
    OUTBOX_BYTES_MAX as _, OUTBOX_FRAMES_MAX as _, PING_INTERVAL as _, RECONNECT_AFTER_MAX as _,
    RECONNECT_AFTER_MIN as _, REQUESTS_UNHELD_MAX as _, RESEND_AFTER as _, RETRY_AFTER_MAX as _, RETRY_AFTER_MIN as _,
    RETRY_BYTES_MAX as _, SETTLED_BYTES_MAX as _, SETTLED_KEPT as _, SILENCE_MAX as _, SILENT_SOURCE_SKIPPED as _,
    SUBMIT_TIMEOUT as _, SUBMITTED_BYTES_MAX as _, WELCOME_BYTES_MAX as _, WELCOME_TIMEOUT as _,
    WINDOW_BLOCKS_MAX as _, WINDOW_BLOCKS_MIN as _, WINDOW_BYTES as _,
};
use frontend_shim::outbox::{Full as _, Outbox as _, write_frames as _};
use frontend_shim::router::Router as _;
use frontend_shim::service::{
    BROADCAST_PATH as _, DELIVER_PATH as _, HEALTH_CHECK_PATH as _, Service as _, ServiceLimits as _, ThrottledAs as _,
    Throttling as _, TransportLimits as _,
};
use frontend_shim::signing::{SigningIdentity as _, SigningKey as _, SigningKeyError as _};
use frontend_shim::stages::{
    Entered as _, OTHER as _, SECTION as _, Stage as _, StageFigures as _, StageReport as _, VISITS_PER_TIMED_ONE as _,
    switch_off as _, time_every_visit as _,
};
use frontend_shim::standalone::{Standalone as _, StandaloneError as _};
use frontend_shim::status::{
    ChannelReport as _, Counters as _, CountersReport as _, FetchError as _, MakeReport as _, StatusReport as _,
    fetch as _, order as _, serve as _, serve_with as _,
};
use frontend_shim::tentative_blocks::{TentativeBlock as _, TentativeBlocks as _};
use frontend_shim::tls::{
    ALPN_FRONTEND as _, ALPN_GRPC as _, ALPN_MESH as _, ClientAuth as _, HANDSHAKE_TIMEOUT as _, Protocol as _,
    ServerTrust as _, Spki as _, TlsError as _, TrustedClients as _, accept as _, client_config as _, dial as _,
    peer_spki as _, protocol_of as _, server_config as _,
};
use frontend_shim::tls_clients::{CertificateBinding as _, client_connection as _, serve_tls as _};
use frontend_shim::tls_identity::{TlsIdentity as _, load_certificates as _, parse_certificates as _};
use frontend_shim::traffic::{
    BOUNDS_MICROS as _, BroadcastSnapshot as _, ChannelTraffic as _, HistogramSnapshot as _, TrafficSnapshot as _,
    UNKNOWN as _,
};
use frontend_shim::trusted_clients::TrustedClients as _;
use frontend_shim::work_threads::WorkThreads as _;
use mod_smart::certificate::{Proof as _, SignedVote as _, Vote as _, VoteKind as _, WriteCertificate as _};
use mod_smart::checkpoint::{
    CheckpointVote as _, Manifest as _, SignedCheckpoint as _, StableCheckpoint as _, chunk as _, join_state as _,
    split_state as _,
};
use mod_smart::codec::{CodecError as _, Reader as _, Writer as _};
use mod_smart::id::{Client as _, ReplicaId as _, RequestId as _, Time as _};
use mod_smart::limits::{
    BATCH_REQUESTS_MAX as _, BODIES_PER_MESSAGE_BYTES_MAX as _, CHECKPOINT_VOTES_MAX as _, CHECKPOINTS_KEPT_MAX as _,
    CHUNKS_ASKED_MAX as _, CHUNKS_ASKED_PER_HELPER_MAX as _, CHUNKS_SERVED_MAX as _, CLIENTS_MAX as _,
    DECISIONS_PER_MESSAGE_MAX as _, INSTANCES_OPEN_MAX as _, Limits as _, SESSIONS_MAX as _, STATE_CHUNK_BYTES as _,
    STATE_CHUNKS_MAX as _,
};
use mod_smart::message::{DecidedBatch as _, Message as _, ProbeReply as _, Propose as _, Status as _};
use mod_smart::quorum::{FaultModel as _, REPLICAS_MAX as _, View as _, ViewError as _, Voters as _, Weight as _};
use mod_smart::record::{Decided as _, Record as _, Silence as _, Until as _};
use mod_smart::replica::{Recovered as _, RecoveryError as _, Replica as _, Restored as _, StopReason as _};
use mod_smart::request::Request as _;
use mod_smart::seal::{Domain as _, Keyring as _, Reject as _, Seal as _, Sealed as _, Signature as _, Signer as _};
use mod_smart::selection::{Binding as _, binding as _, highest_bound as _, holders as _, last_delivered as _};
use mod_smart::sessions::{Sessions as _, Standing as _};
use mod_smart::surface::{
    Action as _, Answer as _, Decision as _, Event as _, Misbehaviour as _, MisbehaviourKind as _, Recipients as _,
    Statement as _, Tentative as _,
};
use mod_smart::synchronization::{Claim as _, Evidence as _, SignedStopData as _, StopData as _, Sync as _};
use mod_smart::{
    Action as _, Answer as _, Client as _, Decision as _, Digest as _, Epoch as _, Event as _, Evidence as _,
    FaultModel as _, FrontendId as _, GroupId as _, InstanceId as _, Keyring as _, Limits as _, Manifest as _,
    Message as _, Misbehaviour as _, Proof as _, Recipients as _, Record as _, Recovered as _, Regency as _,
    Reject as _, Replica as _, ReplicaId as _, Request as _, RequestId as _, Restored as _, Sealed as _, Sequence as _,
    SessionId as _, Signature as _, Signer as _, StableCheckpoint as _, Statement as _, StopData as _, Sync as _,
    Tentative as _, Time as _, View as _, Voters as _, Weight as _, WriteCertificate as _,
};
use orderer_node::administration::Administration as _;
use orderer_node::application::{Application as _, ApplicationCounts as _};
use orderer_node::block_catch_up::{
    BlockCatchUp as _, BlockSource as _, CatchUpLimits as _, CatchUpReport as _, CatchUpSetup as _, ChannelReport as _,
    Connection as _, Heard as _,
};
use orderer_node::checkpoint::{
    BYTES_MAX as _, Checkpoint as _, CheckpointError as _, CheckpointStore as _, DamagedFile as _, Found as _,
    KEPT as _, Opened as _, Origin as _,
};
use orderer_node::client::{
    Answer as _, BroadcastClient as _, ClientError as _, Connection as _, Content as _, DeliverClient as _,
    Endpoint as _, EnvelopeFactory as _, EnvelopeKey as _, Latencies as _, LatencyRecorder as _, LoadCounts as _,
    LoadPlan as _, OUTSTANDING_MAX as _, OpenLoop as _, Pending as _, Position as _, STREAM_OUTSTANDING_MAX as _,
    Seek as _, Unaccounted as _,
};
use orderer_node::clock::Clock as _;
use orderer_node::config::{
    Authentication as _, CertificateFiles as _, ClusterListen as _, Config as _, ConfigError as _, GrpcLimits as _,
    HttpListener as _, Keepalive as _, ListenAddress as _, LocalMspFiles as _, MetricsProvider as _, NotAnAddress as _,
    Participation as _, ResolveError as _, Resolved as _, Sockets as _, Statsd as _, StatsdNetwork as _,
    Throttling as _, TlsFiles as _,
};
use orderer_node::credential_store::{CredentialError as _, CredentialStore as _};
use orderer_node::dev::wan::matrix::{
    Matrix as _, MatrixError as _, OneWay as _, RoundTrip as _, WAYS_PER_DECISION as _,
};
use orderer_node::dev::wan::{JitterOption as _, WanOptions as _};
use orderer_node::dev::{
    ChannelEntry as _, ChannelOptions as _, ClientEntry as _, DevArgs as _, FaultModelOption as _, FrontendEntry as _,
    NetworkFile as _, NodeEntry as _, OrderingOptions as _, VerificationOption as _, run as _,
};
use orderer_node::disk::{DirDisk as _, Disk as _, DiskError as _, DiskFile as _, MemDisk as _, Unsynced as _};
use orderer_node::disk_thread::{Batch as _, DiskFault as _, DiskFigures as _, DiskMetrics as _, DiskThread as _};
use orderer_node::effects::{Control as _, DamageSeen as _, MisbehaviourCounts as _};
use orderer_node::embedded::{EmbeddedFrontend as _, start as _};
use orderer_node::error_text::describe as _;
use orderer_node::fabric_ledger::{FabricBlocks as _, FabricLedgerError as _, chains as _};
use orderer_node::fault::{Fault as _, Faults as _};
use orderer_node::group::{GroupHandle as _, GroupSetup as _, start as _};
use orderer_node::hand_over::{Refusal as _, routes as _};
use orderer_node::http_server::{
    BodyError as _, HttpHandle as _, HttpLimits as _, HttpServer as _, HttpServerError as _, HttpTls as _,
    Visitor as _, read_body as _, require_certificate as _,
};
use orderer_node::joined::{JoinedChannel as _, JoinedChannels as _};
use orderer_node::journal::limits::{
    BODIES_RECENT_MAX as _, BODIES_WAIT_MAX as _, BODIES_WAITING_MAX as _, BUFFER_BYTES_MAX as _,
    COMMIT_BATCHES_MAX as _, COMMIT_BYTES_MAX as _, DAMAGED_KEPT_MAX as _, DECISIONS_INDEXED_MAX as _,
    LOCATED_MAX as _, MARKS_MAX as _, RECORD_BYTES_MAX as _, SCAN_BYTES as _, SEGMENT_BYTES as _,
    SEGMENTS_OPEN_MAX as _,
};
use orderer_node::journal::{
    Commit as _, Durability as _, Journal as _, JournalError as _, JournalOptions as _, JournalReader as _,
    Replay as _, Summary as _, Torn as _, Truncator as _, set_aside as _,
};
use orderer_node::judge::{BodyJudge as _, InForce as _, WaitingRoom as _};
use orderer_node::keys::{
    AdmitError as _, BindError as _, BindingReject as _, FRONTENDS_MAX as _, FRONTENDS_PER_CERTIFICATE_MAX as _,
    KeyError as _, LocalMsp as _, NodeKeyring as _, SigningIdentity as _, SigningKey as _, SigningKeyError as _,
    VoteBinding as _, VoteKey as _, VotePublicKey as _,
};
use orderer_node::left_over::{Destinations as _, LeftOverQueue as _, LeftOvers as _, left_overs as _, pass_on as _};
use orderer_node::listener::{
    Accepted as _, Door as _, Doors as _, FRONTEND_CONNECTIONS_MAX as _, GRPC_CONNECTIONS_MAX as _, ListenError as _,
    Listener as _, ListenerCounters as _, ListenerHandle as _, ListenerLimits as _, MESH_CONNECTIONS_MAX as _,
    Security as _, Socket as _, door as _,
};
use orderer_node::logging::names::{LOGGERS as _, logger_of as _};
use orderer_node::logging::{
    Format as _, FormatError as _, LogControl as _, LogCounts as _, LoggingError as _, Spec as _, SpecError as _,
    start as _,
};
use orderer_node::mesh::frame::{Hello as _, MESH_VERSION as _, MeshFrame as _, MeshFrameError as _, Refusal as _};
use orderer_node::mesh::{
    Credit as _, MESH_VERSION as _, Mesh as _, MeshDoor as _, MeshDoorCounters as _, MeshError as _, MeshEvent as _,
    MeshHandle as _, MeshLimits as _, MeshSetup as _, PeerCounters as _,
};
use orderer_node::node::{run as _, start as _};
use orderer_node::operations::{
    CertificateEnd as _, Component as _, ConsenterCertificate as _, DiskSpace as _, FailedCheck as _,
    FixedLogSpec as _, LogSpec as _, NodeObserver as _, Observed as _, Operations as _, ProcessFigures as _,
    Snapshot as _, Surroundings as _, Version as _, WatchedCertificate as _, health as _, push as _, readiness as _,
    render as _, router as _, serve as _,
};
use orderer_node::orderer_yaml::{
    Environment as _, Loaded as _, Notice as _, OrdererYamlError as _, Origin as _, Weight as _, load as _, parse as _,
};
use orderer_node::own_requests::OwnRequests as _;
use orderer_node::participation::{
    AdminError as _, BODY_BYTES_MAX as _, BlockChoice as _, ChannelInfo as _, ChannelStatus as _,
    ConsensusRelation as _, FetchError as _, JoinBlock as _, JoinError as _, ParticipationSettings as _,
    Registrar as _, RemoveError as _, UpdateError as _, router as _, serve as _,
};
use orderer_node::registrar::{HostedGroup as _, Hosting as _, HostingSetup as _, Registrar as _, RegistrarSetup as _};
use orderer_node::replica_task::{RegencyChange as _, RegencyChanges as _, ReplicaStanding as _, split as _};
use orderer_node::sessions::{Caller as _, SessionEnd as _, SessionHost as _, SessionTable as _, serve as _};
use orderer_node::signer::{BLOCKS_SIGNING_MAX as _, BlockSigner as _, SignatureStyle as _, SigningJob as _, run as _};
use orderer_node::status::{
    GroupReport as _, JournalReport as _, MemberReport as _, MisbehaviourReport as _, NodeReport as _, NodeStatus as _,
    OrderingReport as _, RegencyChangeReport as _, text as _,
};
use orderer_node::tentative::Permissions as _;
use orderer_node::version::{COMMIT as _, VERSION as _, describe as _};
use orderer_node::vote_arrivals::{VoteArrivals as _, VoteDelays as _};
use orderer_node::work_pool::{PoolError as _, WorkPool as _};
