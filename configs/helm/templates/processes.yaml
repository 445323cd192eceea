{{- define "orderer.variables" -}}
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
ORDERER_CHANNELPARTICIPATION_ENABLED: "true"
ORDERER_ADMIN_LISTENADDRESS: 0.0.0.0:9443
ORDERER_ADMIN_TLS_ENABLED: "true"
ORDERER_ADMIN_TLS_CERTIFICATE: /var/hyperledger/orderer/tls/tls.crt
ORDERER_ADMIN_TLS_PRIVATEKEY: /var/hyperledger/orderer/tls/tls.key
ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED: "true"
ORDERER_ADMIN_TLS_CLIENTROOTCAS: "[/var/hyperledger/orderer/admin-ca/ca.crt]"
ORDERER_OPERATIONS_LISTENADDRESS: 0.0.0.0:8443
ORDERER_OPERATIONS_TLS_ENABLED: "true"
ORDERER_OPERATIONS_TLS_CERTIFICATE: /var/hyperledger/orderer/tls/tls.crt
ORDERER_OPERATIONS_TLS_PRIVATEKEY: /var/hyperledger/orderer/tls/tls.key
ORDERER_OPERATIONS_TLS_CLIENTAUTHREQUIRED: "false"
ORDERER_OPERATIONS_TLS_CLIENTROOTCAS: "[/var/hyperledger/orderer/tls/ca.crt]"
ORDERER_METRICS_PROVIDER: prometheus
ORDERER_BFT_SOCKETS_STATUS: /run/orderer/status.sock
{{- end }}
{{- if not (or .Values.nodes .Values.frontends) }}
{{- fail "the values name no node and no frontend: see values.yaml" }}
{{- end }}
{{- range $component, $entries := dict "node" .Values.nodes "frontend" .Values.frontends }}
{{- range $entries }}
{{- if hasKey . "tables" }}
{{- fail (printf "%s: a frontend takes its settings as variables, so move `tables` to `env`: see CHANGELOG.md" .name) }}
{{- end }}
{{- $isNode := eq $component "node" }}
{{- $process := dict "root" $ "entry" . "component" $component }}
{{- $name := include "orderer.name" $process }}
{{- $variables := mergeOverwrite (include "orderer.variables" $ | fromYaml) $.Values.env (.env | default dict) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "orderer.labels" $process | nindent 4 }}
data:
  {{- toYaml $variables | nindent 2 }}
---
{{ include "orderer.services" $process }}
---
{{ include "orderer.certificate" $process }}
---
{{- $own := list (dict "name" "ORDERER_GENERAL_LOCALMSPID" "value" .mspId) }}
{{- $start := dict "command" (list (ternary "orderer" "frontend-shim" $isNode) "start") "envFrom" (list (dict "configMapRef" (dict "name" $name))) "env" $own }}
{{- /* A node never has more than one pod: two processes with the same keys contradict each other. */}}
{{- $replicas := ternary 1 (dig "replicas" 1 . | toString) $isNode }}
{{ include "orderer.statefulSet" (merge (dict "replicas" $replicas "start" $start "settings" (toYaml $variables)) $process) }}
{{- end }}
{{- end }}
{{- if and .Values.nodes .Values.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-nodes
spec:
  maxUnavailable: {{ .Values.disruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "orderer.kindLabels" (dict "root" $ "component" "node") | nindent 6 }}
{{- end }}
