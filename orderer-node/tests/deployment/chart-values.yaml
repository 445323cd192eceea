nodes:
  - name: org1
    mspId: Org1OrdererMSP
    mspSecret: org1-msp
    metricsSecret: org1-prometheus-tls
    issuer: {name: org1-tls-ca, kind: Issuer}
    dnsNames: [orderer.org1.example.com]
    env: {ORDERER_BFT_ORDERING_LEDGERMIBMAX: "2048"}
env: {ORDERER_BFT_ORDERING_LEDGERMIBMAX: "1024"}
monitoring: {enabled: true}
