# What the nodes of all organisations in one namespace share. An organisation that runs its node in a cluster of its own applies
# this and the file of its node there.
apiVersion: v1
kind: ConfigMap
metadata:
  name: orderer-environment
  labels:
    app.kubernetes.io/part-of: ordering-service
data:
  # Over the orderer.yaml of the image; configs/orderer.yaml explains every key.
  FABRIC_LOGGING_SPEC: info
  FABRIC_LOGGING_FORMAT: json
  ORDERER_GENERAL_LISTENADDRESS: 0.0.0.0
  ORDERER_GENERAL_LISTENPORT: "7050"
  ORDERER_GENERAL_BOOTSTRAPMETHOD: none
  ORDERER_GENERAL_LOCALMSPDIR: /var/hyperledger/orderer/msp
  ORDERER_GENERAL_TLS_ENABLED: "true"
  ORDERER_GENERAL_TLS_CERTIFICATE: /var/hyperledger/orderer/tls/tls.crt
  ORDERER_GENERAL_TLS_PRIVATEKEY: /var/hyperledger/orderer/tls/tls.key
  ORDERER_FILELEDGER_LOCATION: /var/hyperledger/production/orderer
  # osnadmin: only with a certificate of the administrators' own authority.
  ORDERER_CHANNELPARTICIPATION_ENABLED: "true"
  ORDERER_ADMIN_LISTENADDRESS: 0.0.0.0:9443
  ORDERER_ADMIN_TLS_ENABLED: "true"
  ORDERER_ADMIN_TLS_CERTIFICATE: /var/hyperledger/orderer/tls/tls.crt
  ORDERER_ADMIN_TLS_PRIVATEKEY: /var/hyperledger/orderer/tls/tls.key
  ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED: "true"
  ORDERER_ADMIN_TLS_CLIENTROOTCAS: "[/var/hyperledger/orderer/admin-ca/ca.crt]"
  # Probes need no certificate; metrics, log levels and the status page do.
  ORDERER_OPERATIONS_LISTENADDRESS: 0.0.0.0:8443
  ORDERER_OPERATIONS_TLS_ENABLED: "true"
  ORDERER_OPERATIONS_TLS_CERTIFICATE: /var/hyperledger/orderer/tls/tls.crt
  ORDERER_OPERATIONS_TLS_PRIVATEKEY: /var/hyperledger/orderer/tls/tls.key
  ORDERER_OPERATIONS_TLS_CLIENTAUTHREQUIRED: "false"
  ORDERER_OPERATIONS_TLS_CLIENTROOTCAS: "[/var/hyperledger/orderer/tls/ca.crt]"
  ORDERER_METRICS_PROVIDER: prometheus
  # kubectl exec orderer-org1-0 -- orderer status
  ORDERER_BFT_SOCKETS_STATUS: /run/orderer/status.sock
---
# Whoever drains machines takes one node at a time, and waits until it is ready again. For a group of 3f+1 nodes in this namespace
# it may be f, which leaves no fault to tolerate meanwhile.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ordering-service
  labels:
    app.kubernetes.io/part-of: ordering-service
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/part-of: ordering-service
