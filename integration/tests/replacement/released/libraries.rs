//! What the library crates of the first release offer at their roots. The compiler is the test.
#![allow(unused_imports, deprecated)]

mod of_blockcutter {
    use blockcutter::{
        Ahead, BundleBuilder, Chain, Command, CommandError, CommandReject, ConfigBlockReject, Configurations, CutBlock,
        CutTimers, Cutter, EnvelopeReject, GenesisDigest, Objection, OpenCut, OpeningAsk, Ordering, Output,
        RestoreError, SkipReason, Tip, Verification, admission, ahead, asks, bundle, chain, check, command,
        config_block, cutter, judge, limits, ordered, ordering, output, snapshot, timers,
    };
}

mod of_channel_tool {
    use channel_tool::{Usage, arguments, describe, exit_code};
}

mod of_fabric_channel {
    use fabric_channel::{
        ApplicationCapabilities, ApplicationGroup, ApplicationOrganizationProfile, BatchSize, BftOptions,
        BftOptionsError, BftUpdateError, BlockPolicy, BlockReject, BlockVerifier, Bundle, BundleError, Certificate,
        CertificateError, ChainError, ChannelCapabilities, ChannelConfig, ConfigChange, ConfigContent, ConfigError,
        ConsensusState, ConsensusType, Consenter, ConsenterIdentity, ConsenterProfile, ConsentersError, CrlError,
        Curve, DataError, EntryError, ExpiryCheck, GenesisCapabilities, GenesisProfile, Identity, IdentityError,
        IdentityKey, ImplicitMetaPolicy, InvalidIdentity, KeyAlgorithm, KeyError, LeaderRotation, MaintenanceError,
        Member, Msp, MspError, MspMaterial, MspVersion, Msps, MspsError, NodeOus, OptionsFlaw, OrdererCapabilities,
        OrdererGroup, OrdererOrganization, OrdererOrganizationProfile, OuIdentifier, Policy, PolicyError, PolicyFit,
        PolicyFitError, PolicyTree, PolicyTreeError, Principal, PublicKey, RaftMetadataError, Reject, Role,
        SanitiseError, Shortfall, SignatureError, SignaturePolicy, SignedData, SubShortfall, TransitionError,
        VerifiedSigner, authoring, bft_quorum, config_change, config_transaction, config_tree, consenter_set,
        derived_bft_policy, filters, go_duration, join_block, limits, name_consenters, policy_fit, serialise, update,
    };
}

mod of_fabric_proto {
    use fabric_proto::{
        ChannelId, ChannelIdError, Envelope, EnvelopeError, block, canonical, common, etcdraft, low_s, metadata, msp,
        orderer, protos, smartbft,
    };
}

mod of_frontend_shim {
    use frontend_shim::{
        admission, authentication, block_body, block_reading, broadcast, certainty, certificate, channels, client,
        config, config_update, counters, deliver, directory, eras, frame, framing, frontend, group, group_policy,
        group_settings, group_terms, keys, ledger, limits, local_msp, node_limits, outbox, router, service, signing,
        stages, standalone, status, tentative_blocks, tls, tls_clients, tls_identity, traffic, trusted_clients,
        work_threads,
    };
}

mod of_integration {
    use integration::{
        administration, bench, binary, campaign, client, crypto_folder, dev_network, fabric, geo, loadgen, material,
        mutants, network, page, ports, process, processors, sim, site, skip, standalone, verifier, wan,
    };
}

mod of_mod_smart {
    use mod_smart::{
        Action, Answer, Client, Decision, Digest, Epoch, Event, Evidence, FaultModel, FrontendId, GroupId, InstanceId,
        Keyring, Limits, Manifest, Message, Misbehaviour, Proof, Recipients, Record, Recovered, Regency, Reject,
        Replica, ReplicaId, Request, RequestId, Restored, Sealed, Sequence, SessionId, Signature, Signer,
        StableCheckpoint, Statement, StopData, Sync, Tentative, Time, View, Voters, Weight, WriteCertificate,
        certificate, checkpoint, codec, id, limits, message, quorum, record, replica, request, seal, selection,
        sessions, surface, synchronization,
    };
}

mod of_orderer_node {
    use orderer_node::{
        administration, application, block_catch_up, checkpoint, client, clock, config, credential_store, dev, disk,
        disk_thread, effects, embedded, error_text, fabric_ledger, fault, group, hand_over, http_server, joined,
        journal, judge, keys, left_over, listener, logging, mesh, node, operations, orderer_yaml, own_requests,
        participation, registrar, replica_task, sessions, signer, status, tentative, version, vote_arrivals, work_pool,
    };
}
