{{- define "orderer.frontendSettings" -}}
{{- $tls := "/var/hyperledger/orderer/tls" -}}
data_dir = "/var/hyperledger/production/orderer"
status_socket = "/run/orderer/status.sock"
metrics = "prometheus"

[identity]
certificate = "{{ $tls }}/tls.crt"
private_key = "{{ $tls }}/tls.key"

[msp]
dir = "/var/hyperledger/orderer/msp"
id = {{ .mspId | quote }}

[[listen]]
tcp = "0.0.0.0:7050"
[listen.tls]
certificate = "{{ $tls }}/tls.crt"
private_key = "{{ $tls }}/tls.key"
{{- range $table, $port := dict "admin" 9443 "operations" 8443 }}

[{{ $table }}]
listen_address = "0.0.0.0:{{ $port }}"
certificate = "{{ $tls }}/tls.crt"
key = "{{ $tls }}/tls.key"
client_root_cas = ["{{ ternary "/var/hyperledger/orderer/admin-ca" $tls (eq $table "admin") }}/ca.crt"]
{{- end }}

{{ .tables }}
{{- end }}
{{- range .Values.frontends }}
{{- $frontend := dict "root" $ "entry" . "component" "frontend" }}
{{- $settings := include "orderer.frontendSettings" (merge (dict) . (dict "tables" "")) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "orderer.name" $frontend }}
  labels:
    {{- include "orderer.labels" $frontend | nindent 4 }}
data:
  frontend.toml: |
    {{- $settings | nindent 4 }}
---
{{ include "orderer.services" $frontend }}
---
{{ include "orderer.certificate" $frontend }}
---
{{- $start := dict "command" (list "frontend-shim" "--config" "/etc/hyperledger/frontend/frontend.toml") }}
{{ include "orderer.statefulSet" (merge (dict "replicas" (dig "replicas" 1 . | toString) "start" $start "settings" $settings) $frontend) }}
{{- end }}
