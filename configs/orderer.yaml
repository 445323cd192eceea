# An ordering node, configured as a Fabric orderer is. An orderer.yaml of Fabric v2.x or v3.x can be used as it is; this one
# shows every key that means something here, with its default unless said otherwise.
#
# The file is looked for in $FABRIC_CFG_PATH, then in the working directory, then in /etc/hyperledger/fabric. Relative paths are
# relative to the folder of this file. Every key can be overridden by a variable: General.TLS.Enabled by
# ORDERER_GENERAL_TLS_ENABLED. Lists are written [a, b], durations 500ms, 20s or 1h2m, sizes 1048576, 10 KB or 1 MB.
# What is logged, and how it looks, is said by FABRIC_LOGGING_SPEC and FABRIC_LOGGING_FORMAT.

General:
  # Where applications and peers connect, and the other nodes too unless Cluster has a listener of its own. The address is an
  # IP address or a name of this machine; the port 0 lets the system choose.
  ListenAddress: 127.0.0.1
  ListenPort: 7050

  TLS:
    # Nodes always speak TLS with each other: this is false only where Cluster has a listener of its own. (Default: false.)
    Enabled: true
    Certificate: tls/server.crt
    PrivateKey: tls/server.key
    # true: a client must show a certificate under an authority of one of the channels' organisations or of ClientRootCAs.
    # false: a client certificate is asked for and not checked.
    ClientAuthRequired: false
    ClientRootCAs: []
    # A client's certificate that was good so long ago is accepted too: for clients whose certificates have ended and have to be
    # replaced.
    TLSHandshakeTimeShift: 0s

  Keepalive:
    # A connection that was idle for so long is pinged, and closed if there is no answer in time.
    ServerInterval: 7200s
    ServerTimeout: 20s

  # Time in which a connection must have finished its handshake, 5 s at most.
  ConnectionTimeout: 5s

  # Bytes in one message, 104857600 at most. Blocks and envelopes of the largest allowed size must fit.
  MaxRecvMsgSize: 104857600
  MaxSendMsgSize: 104857600

  Throttling:
    # Envelopes per second of all clients together; 0 is no bound. Only for clients whose certificates are required and checked
    # (TLS.ClientAuthRequired). Each has an equal share, and so has each of their organisations.
    Rate: 0
    # A client that was silent for so long has no share any more.
    InactivityTimeout: 5s

  Cluster:
    # A listener for the other nodes alone: all four of these, or none.
    ListenAddress:
    ListenPort:
    ServerCertificate:
    ServerPrivateKey:
    # What this node shows when it connects to the others; the channel configuration must name it. Without these two it is what
    # it shows as a server.
    ClientCertificate:
    ClientPrivateKey:
    # How long before a certificate of this node ends its end is warned of.
    CertExpirationWarningThreshold: 168h

  # Channels are joined with osnadmin; a system channel (file) is not supported.
  BootstrapMethod: none

  # The local MSP folder, and the organisation that owns the node. The certificate in signcerts/ is the one that the channel
  # configuration names as consenter identity; its key is found in keystore/, whatever its file is called.
  LocalMSPDir: msp
  LocalMSPID: SampleOrg

  BCCSP:
    # Keys are in files (SW). PKCS11 is refused.
    Default: SW
    SW:
      Hash: SHA2
      Security: 256
      FileKeyStore:
        # Another folder for the private key than keystore/ of the local MSP.
        KeyStore:

  Authentication:
    # How far the time in a request for blocks may be from this machine's.
    TimeWindow: 15m
    # true lets clients with expired identities through.
    NoExpirationChecks: false

FileLedger:
  # Ledgers, checkpoints and (unless Consensus.WALDir is set) journals live below this folder.
  Location: /var/hyperledger/production/orderer

# Health, metrics, log levels and version, over HTTP. Leave ListenAddress empty for none. With TLS, /metrics and /logspec want a
# client certificate and /healthz and /version do not, unless ClientAuthRequired asks everybody for one.
Operations:
  ListenAddress: 127.0.0.1:8443
  TLS:
    Enabled: false
    Certificate:
    PrivateKey:
    ClientAuthRequired: false
    ClientRootCAs: []
    TLSHandshakeTimeShift: 0s

Metrics:
  # prometheus (asked for at the operations listener), statsd (sent to a server), or disabled.
  Provider: disabled
  Statsd:
    # udp or tcp
    Network: udp
    Address: 127.0.0.1:8125
    WriteInterval: 30s
    # What every name begins with.
    Prefix:

# The channel participation API, which osnadmin uses. Leave ListenAddress empty for none. With TLS, client certificates are
# required: ClientAuthRequired must be true then. (Its default is false, as in Fabric.)
Admin:
  ListenAddress: 127.0.0.1:9443
  TLS:
    Enabled: false
    Certificate:
    PrivateKey:
    ClientAuthRequired: true
    ClientRootCAs: []
    TLSHandshakeTimeShift: 0s

ChannelParticipation:
  # false: the API answers every call with 503.
  Enabled: true
  # Bytes in the body of one request.
  MaxRequestBodySize: 1 MB

Consensus:
  # Where journals live: on another disk than the ledgers, for example. The value of Fabric's sample file,
  # /var/hyperledger/production/orderer/etcdraft/wal, counts as not set if FileLedger.Location has been changed and this has not.
  WALDir:

# What Fabric's orderer has no words for. The whole section may be left away.
BFT:
  # full: nothing leaves the node before the disk has it. none is for comparisons only; a crash of the machine may then make the
  # node contradict itself.
  Durability: full

  # full: this node verifies the signature of every envelope against the Writers policy of its channel. frontends: it leaves that
  # to the frontends, of which none may lie then; configurations are verified all the same.
  Verification: full

  # Serve Broadcast and Deliver from this process. Switch it off where separate frontends do that.
  EmbeddedFrontend: true

  # Tell what each stage of an envelope's way costs in processor time (status, metrics). That costs less than 1 % of the whole.
  StageTimes: true

  # Time every entry to a stage, not one of 16 for all. That costs up to a twentieth of what the node does.
  StageTimesExact: false

  # Genesis blocks of channels to join at start, besides those joined with osnadmin.
  Channels: []

  # The protocol between the nodes.
  Ordering:
    # How long an envelope waits to be ordered before this node asks the others about it; after twice as long it wants another
    # leader. Decisions that take longer raise it by themselves, up to the maximum.
    RequestTimeout: 400ms
    RequestTimeoutMax: 10s
    # What a decision takes on average where nodes are far apart: four times the longest way between two of them. No leader is
    # replaced for being slow below that and a third more, and no timeout is shorter. 0 where all are near.
    DecisionTime: 0s
    # Decisions between two checkpoints. At each the nodes compare their states, and let go of the journal before the one before.
    # Must be the same on all nodes of a group.
    CheckpointInterval: 150
    # Most requests (bundles of envelopes) that a leader puts in one decision.
    BatchRequestsMax: 400
    # The level that this node consents to. A group rises to it once all its members do, and there is no way back (docs/levels.md).
    Level: 1
    # How long a group without channels must be quiet before it ends. Keep it the same on all nodes, or they keep waking each other.
    RestTime: 5m

    # What the members of a group share. It is part of the group's name, so it must be the same on all nodes (and frontends of
    # their own), and stays as it was when the first channel of the group was joined (OPERATIONS.md, Settings that nodes share).
    # byzantine: some nodes may lie. crash: they fall silent at worst; one that lies breaks the group.
    FaultModel: byzantine
    # Spare nodes, and the ids of the consenters that weigh more: a quorum needs fewer nodes if they are among them.
    # Needs n = 3f + 1 + Delta consenters, 2f of them heavy. 0 and none: all weigh the same.
    Delta: 0
    Heavy: []
    # The ids of the consenters that lead first, in this order; the others follow by id.
    Leaders: []
    # How many decisions may be under way at once.
    Window: 1
    # Blocks leave before they are decided, on channels whose BlockValidation allows it.
    Tentative: false

  # Unix sockets: Broadcast and Deliver for programs on this machine, and the status page. Empty for none.
  Sockets:
    Broadcast:
    Status:
