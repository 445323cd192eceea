# docs/kubernetes.md is the manual of this chart.

# The ordering nodes of this release. Each is one StatefulSet of one pod, called RELEASE-NAME.
nodes: []
#  - name: org1
#    mspId: Org1OrdererMSP
#    # The enrolment identity: signcert.pem, key.pem and cacert.pem.
#    mspSecret: org1-msp
#    # tls.crt, tls.key and ca.crt. By default RELEASE-NAME-tls.
#    tlsSecret: org1-tls
#    # Optional: cert-manager makes that Secret, for the names inside the cluster and these.
#    issuer: {name: org1-tls-ca, kind: Issuer}
#    dnsNames: [orderer.org1.example.com]
#    # ca.crt of the authority whose certificates may use osnadmin. Let it certify administrators only. By default
#    # RELEASE-NAME-admin-ca. The pod does not start without this Secret.
#    adminSecret: org1-admin-ca
#    # With `monitoring`: tls.crt and tls.key of Prometheus, from the TLS authority.
#    metricsSecret: org1-prometheus-tls
#    # Optional: variables of this node alone.
#    env: {}

# Standalone frontends, with the same keys as a node. The pods of an entry share its identity.
frontends: []
#  - name: org1-frontend
#    replicas: 2
#    mspId: Org1OrdererMSP
#    mspSecret: org1-frontend-msp

image:
  repository: bft-orderer
  # By default the chart's appVersion with "-slim".
  tag: ""
imagePullSecrets: []

# Variables of all nodes and frontends, over those of the chart. Quote the values. docs/reference/settings.md has them all.
env: {}

# How long a start may take before the pod is killed. It grows with the chains, and a migration takes longer.
startupSeconds: 600

# There is no limit of processors, because a node that is throttled votes late.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 4Gi}

# A volume outlives the release. Never restore it from a snapshot. Another name of the release or of a node gets an
# empty one, so let no hook join a genesis block: that would fork the channel.
storage:
  size: 100Gi
  className: ""
  # ReadWriteOnce, if the storage driver does not have this.
  accessMode: ReadWriteOncePod

# The Service for clients, and for the nodes of other clusters.
service:
  type: ClusterIP
  annotations: {}

# How many nodes a drain may take at once. Where drains are automatic, 0 is safer (docs/install.md#kubernetes).
disruptionBudget:
  enabled: true
  maxUnavailable: 1

nodeSelector: {}
tolerations: []
clusterDomain: cluster.local

# A ServiceMonitor and the alerts, for the Prometheus Operator.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects both.
  labels: {}
