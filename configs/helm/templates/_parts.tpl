{{/* The parts that nodes and frontends share. Each takes a dict of `root`, `entry` from the values, and `component`. */}}

{{- define "orderer.name" -}}
{{- $name := printf "%s-%s" .root.Release.Name .entry.name -}}
{{- /* Kubernetes adds eleven characters to it for a label of at most 63. */ -}}
{{- if gt (len $name) 52 }}{{ fail (printf "%s is longer than 52 characters: shorten the release's name or the entry's" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "orderer.tlsSecret" -}}
{{ .entry.tlsSecret | default (printf "%s-tls" (include "orderer.name" .)) }}
{{- end }}

{{- define "orderer.adminSecret" -}}
{{- $secret := .entry.adminSecret | default (printf "%s-admin-ca" (include "orderer.name" .)) -}}
{{- if has $secret (list (include "orderer.tlsSecret" .) .entry.metricsSecret) -}}
{{- fail (printf "%s: adminSecret must be a Secret of its own, or every certificate of the TLS authority could remove channels" .entry.name) -}}
{{- end -}}
{{- $secret -}}
{{- end }}

{{- define "orderer.kindLabels" -}}
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{- define "orderer.labels" -}}
app.kubernetes.io/name: {{ .entry.name | quote }}
{{ include "orderer.kindLabels" . }}
app.kubernetes.io/part-of: ordering-service
{{- end }}

{{- define "orderer.services" -}}
# How other nodes, osnadmin and Prometheus find a pod, ready or not: it gets ready only when they find it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "orderer.name" . }}-pods
  labels:
    {{- include "orderer.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "orderer.labels" . | nindent 4 }}
  ports:
    - {name: general, port: 7050, targetPort: general}
    - {name: admin, port: 9443, targetPort: admin}
    - {name: operations, port: 8443, targetPort: operations}
---
# Where applications, peers and the nodes of other clusters connect.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "orderer.name" . }}
  labels:
    {{- include "orderer.labels" . | nindent 4 }}
  annotations:
    {{- toYaml .root.Values.service.annotations | nindent 4 }}
spec:
  type: {{ .root.Values.service.type }}
  {{- if eq .component "node" }}
  # A node gets ready only once the others have dialled it. Until then it answers clients with SERVICE_UNAVAILABLE.
  publishNotReadyAddresses: true
  {{- end }}
  selector:
    {{- include "orderer.labels" . | nindent 4 }}
  ports:
    - {name: general, port: 7050, targetPort: general}
{{- end }}

{{- define "orderer.certificate" -}}
{{- if .entry.issuer }}
{{- $name := include "orderer.name" . }}
{{- $domain := printf "%s.svc.%s" .root.Release.Namespace .root.Values.clusterDomain }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels:
    {{- include "orderer.labels" . | nindent 4 }}
spec:
  secretName: {{ include "orderer.tlsSecret" . }}
  issuerRef:
    {{- toYaml .entry.issuer | nindent 4 }}
  commonName: {{ $name }}
  dnsNames:
    {{- $inside := list $name (printf "%s.%s" $name $domain) (printf "*.%s-pods.%s" $name $domain) "localhost" }}
    {{- toYaml (concat $inside (.entry.dnsNames | default list)) | nindent 4 }}
  duration: 8760h
  usages: [digital signature, server auth, client auth]
  # On a channel of type etcdraft this key identifies the node.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
{{- end }}
{{- end }}

{{/* Also takes `replicas`, `start` with the container's command and variables, and `settings` with the text to restart for. */}}
{{- define "orderer.statefulSet" -}}
{{- $values := .root.Values }}
{{- $name := include "orderer.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "orderer.labels" . | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  serviceName: {{ $name }}-pods
  # A pod that has channels is not ready before a quorum runs.
  podManagementPolicy: Parallel
  {{- if eq .component "node" }}
  # An upgrade would restart all nodes at once, and a disruption budget does not hold it back.
  updateStrategy: {type: OnDelete}
  {{- end }}
  selector:
    matchLabels:
      {{- include "orderer.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "orderer.labels" . | nindent 8 }}
      annotations:
        checksum/settings: {{ sha256sum .settings | quote }}
    spec:
      automountServiceAccountToken: false
      # Otherwise every Service of the namespace becomes variables, and some may begin with ORDERER_.
      enableServiceLinks: false
      imagePullSecrets: {{ toJson $values.imagePullSecrets }}
      nodeSelector: {{ toJson $values.nodeSelector }}
      tolerations: {{ toJson $values.tolerations }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Otherwise the control plane, or a machine that is drained, counts as a free one.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              {{- include "orderer.kindLabels" . | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 7051
        runAsGroup: 7051
        fsGroup: 7051
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: {{ .component }}
          image: "{{ $values.image.repository }}:{{ $values.image.tag | default (printf "%s-slim" .root.Chart.AppVersion) }}"
          {{- toYaml .start | nindent 10 }}
          ports:
            - {name: general, containerPort: 7050}
            - {name: admin, containerPort: 9443}
            - {name: operations, containerPort: 8443}
          # A long journal is read before the endpoint answers for the first time.
          startupProbe:
            httpGet: {path: /healthz, port: operations, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: {{ div ($values.startupSeconds | default 600) 10 }}
          livenessProbe:
            httpGet: {path: /healthz, port: operations, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: operations, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson $values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/hyperledger/production/orderer}
            - {name: msp, mountPath: /var/hyperledger/orderer/msp, readOnly: true}
            - {name: tls, mountPath: /var/hyperledger/orderer/tls, readOnly: true}
            - {name: admin-ca, mountPath: /var/hyperledger/orderer/admin-ca, readOnly: true}
            - {name: run, mountPath: /run/orderer}
      volumes:
        - name: msp
          secret:
            secretName: {{ .entry.mspSecret | quote }}
            defaultMode: 0440
            items:
              - {key: signcert.pem, path: signcerts/cert.pem}
              - {key: key.pem, path: keystore/key.pem}
              - {key: cacert.pem, path: cacerts/ca.pem}
        - name: tls
          secret:
            secretName: {{ include "orderer.tlsSecret" . | quote }}
            defaultMode: 0440
        - name: admin-ca
          secret:
            secretName: {{ include "orderer.adminSecret" . | quote }}
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [{{ $values.storage.accessMode }}]
        {{- with $values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.storage.size | quote }}}
{{- end }}
