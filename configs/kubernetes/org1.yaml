# The ordering node of organisation Org1. For the node of another one exchange the number:
#
#   sed 's/org1/org2/g; s/Org1/Org2/g' org1.yaml | kubectl apply -f -
#
# Its keys are in three Secrets, which are made beforehand:
#
#   kubectl create secret generic orderer-org1-msp --from-file=signcert.pem --from-file=key.pem --from-file=cacert.pem
#   kubectl create secret generic orderer-org1-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#   kubectl create secret generic orderer-org1-admin-ca --from-file=ca.crt=admin-ca.crt
#
# signcert.pem is the certificate that the channel configurations name as consenter identity, key.pem its key, cacert.pem the
# authority that issued it. tls.crt must be valid for every name below that is used; a secret of cert-manager has the same form, and
# needs `privateKey.rotationPolicy: Never`, because other nodes know this one by the key. Every certificate under admin-ca.crt may
# fetch blocks and remove channels with osnadmin, so let that authority certify administrators only.
#
# The address of the consenter in the channel configurations is that of the pod,
# orderer-org1-0.orderer-org1-nodes.NAMESPACE.svc.cluster.local:7050, or a name outside of the cluster that leads to it.

# How the other nodes, osnadmin and Prometheus find this node, whether it is ready or not: it gets ready only when they find it.
apiVersion: v1
kind: Service
metadata:
  name: orderer-org1-nodes
  labels:
    app.kubernetes.io/name: orderer
    app.kubernetes.io/instance: orderer-org1
    app.kubernetes.io/part-of: ordering-service
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: orderer
    app.kubernetes.io/instance: orderer-org1
  ports:
    - {name: general, port: 7050, targetPort: general}
    - {name: admin, port: 9443, targetPort: admin}
    - {name: operations, port: 8443, targetPort: operations}
---
# Where applications, peers and the nodes of other clusters connect.
apiVersion: v1
kind: Service
metadata:
  name: orderer-org1
  labels:
    app.kubernetes.io/name: orderer
    app.kubernetes.io/instance: orderer-org1
    app.kubernetes.io/part-of: ordering-service
spec:
  # The node gets ready only once the others have dialled it. Until then it answers clients with SERVICE_UNAVAILABLE.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: orderer
    app.kubernetes.io/instance: orderer-org1
  ports:
    - {name: general, port: 7050, targetPort: general}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orderer-org1
  labels:
    app.kubernetes.io/name: orderer
    app.kubernetes.io/instance: orderer-org1
    app.kubernetes.io/part-of: ordering-service
spec:
  # Never more: a consenter is one process with one key and one journal. Two of them would contradict each other.
  replicas: 1
  serviceName: orderer-org1-nodes
  selector:
    matchLabels:
      app.kubernetes.io/name: orderer
      app.kubernetes.io/instance: orderer-org1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: orderer
        app.kubernetes.io/instance: orderer-org1
        app.kubernetes.io/part-of: ordering-service
    spec:
      automountServiceAccountToken: false
      # Otherwise every service of the namespace becomes variables, and those of this one begin with ORDERER_.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      # Nodes share a machine only if there are too few.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Otherwise the control plane, or a machine that is drained, counts as a free one.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/part-of: ordering-service
      securityContext:
        runAsNonRoot: true
        runAsUser: 7051
        runAsGroup: 7051
        fsGroup: 7051
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: orderer
          image: bft-orderer:0.4.0-slim
          envFrom:
            - configMapRef:
                name: orderer-environment
          env:
            - name: ORDERER_GENERAL_LOCALMSPID
              value: Org1OrdererMSP
          ports:
            - {name: general, containerPort: 7050}
            - {name: admin, containerPort: 9443}
            - {name: operations, containerPort: 8443}
          # A long journal is read before the endpoint answers for the first time.
          startupProbe:
            httpGet: {path: /healthz, port: operations, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: operations, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: operations, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          # Without a limit of the processor: a node that is throttled votes late.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/hyperledger/production/orderer}
            - {name: msp, mountPath: /var/hyperledger/orderer/msp, readOnly: true}
            - {name: tls, mountPath: /var/hyperledger/orderer/tls, readOnly: true}
            - {name: admin-ca, mountPath: /var/hyperledger/orderer/admin-ca, readOnly: true}
            - {name: run, mountPath: /run/orderer}
      volumes:
        - name: msp
          secret:
            secretName: orderer-org1-msp
            defaultMode: 0440
            items:
              - {key: signcert.pem, path: signcerts/cert.pem}
              - {key: key.pem, path: keystore/key.pem}
              - {key: cacert.pem, path: cacerts/ca.pem}
        - name: tls
          secret:
            secretName: orderer-org1-tls
            defaultMode: 0440
        - name: admin-ca
          secret:
            secretName: orderer-org1-admin-ca
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
  # Kept when the StatefulSet is deleted. Do not restore it from a snapshot: docs/backup-and-recovery.md.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # One pod at a time, in the whole cluster. ReadWriteOnce where the storage driver does not know this yet.
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: 100Gi
