{{- if .Values.monitoring.enabled }}
{{- range $component, $entries := dict "node" .Values.nodes "frontend" .Values.frontends }}
{{- range $entries }}
{{- $it := dict "root" $ "entry" . "component" $component }}
{{- $secret := include "orderer.tlsSecret" $it }}
{{- $client := required (printf "%s needs a metricsSecret with monitoring.enabled: see values.yaml" .name) .metricsSecret }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "orderer.name" $it }}
  labels: {{ toJson $.Values.monitoring.labels }}
spec:
  selector:
    matchLabels:
      {{- include "orderer.labels" $it | nindent 6 }}
  endpoints:
    # Only the headless Service has this port, so pods that are not ready are scraped too.
    - port: operations
      scheme: https
      tlsConfig:
        serverName: {{ include "orderer.name" $it }}
        ca: {secret: {name: {{ $secret | quote }}, key: ca.crt}}
        cert: {secret: {name: {{ $client | quote }}, key: tls.crt}}
        keySecret: {name: {{ $client | quote }}, key: tls.key}
      # The alerts and the dashboard expect this job.
      relabelings:
        - {action: replace, targetLabel: job, replacement: orderer}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}-alerts
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  {{- .Files.Get "alerts.yml" | trim | nindent 2 }}
    {{- if .Values.nodes }}
    # A pod that waits for a machine is no target, so its `up` is absent and not 0.
    - name: ordering-service-pods
      rules:
        {{- range .Values.nodes }}
        {{- $pod := printf "%s-0" (include "orderer.name" (dict "root" $ "entry" .)) }}
        - alert: OrdererDown
          expr: absent(up{job="orderer",namespace="{{ $.Release.Namespace }}",instance="{{ $pod }}"})
          for: 1m
          labels: {severity: critical, pod: {{ $pod }}}
          annotations:
            summary: {{ $pod }} is not scraped
            description: The pod is missing or waits for a machine. See `kubectl describe pod {{ $pod }}`.
        {{- end }}
    {{- end }}
{{- end }}
