# Alerts for ordering nodes. Each is something that a person must look at; docs/troubleshooting.md says what to do.
# The job that scrapes the operations endpoints of the nodes is expected to be called "orderer".
groups:
  - name: ordering-service
    rules:
      - alert: OrdererDown
        expr: up{job="orderer"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: OrdererNotHealthy
        expr: ordering_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not healthy; /healthz says why"
      - alert: OrdererNotReady
        expr: ordering_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.component }} of {{ $labels.instance }} is not ready; /readyz?all says why"
      - alert: OrdererChannelFailed
        expr: min by (instance, channel) (ordering_channel_serving{state="stuck"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "channel {{ $labels.channel }} is stuck on {{ $labels.instance }}; /readyz?all gives cause and remedy"
      - alert: OrderingNoQuorum
        expr: min by (instance, channel) (ordering_channel_serving{reason=~"no_quorum|too_few_vote|journals_lost"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hears too few voting consenters of channel {{ $labels.channel }}"
      - alert: OrderingStandstill
        expr: min by (instance, channel) (ordering_channel_serving{reason="standstill"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "requests wait on {{ $labels.instance }}, and channel {{ $labels.channel }} orders nothing"
      - alert: OrderingLeaderKeepsChanging
        expr: sum by (instance, group) (increase(ordering_regency_changes[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "more than five changes of leader in ten minutes in group {{ $labels.group }}"
      - alert: OrderingNodeMisbehaves
        expr: increase(ordering_misbehaviour[10m]) > 0 or (ordering_misbehaviour unless ordering_misbehaviour offset 10m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} saw node {{ $labels.node }} do what no correct node does: {{ $labels.what }}"
      - alert: OrderingNodeSendsBadBlocks
        expr: increase(ordering_frontend_faults{kind=~"bad_signature|mismatching_block|wrong_body|garbage"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} got {{ $labels.kind }} from {{ $labels.node }}"
      - alert: OrderingNodeNotLinked
        expr: ordering_mesh_connected == 0 or ordering_mesh_heard == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "no link between {{ $labels.instance }} and node {{ $labels.node }}"
      - alert: OrderingNodeLate
        expr: ordering_frontend_late == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} does not take what {{ $labels.instance }} sends it"
      - alert: OrderingNodeSilent
        expr: ordering_silent == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not vote in group {{ $labels.group }}: it is new to the group, or has no journal of it"
      - alert: OrdererBehind
        expr: min by (instance, channel) (ordering_channel_serving{reason=~"behind|fetching|pulling"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind in channel {{ $labels.channel }}"
      - alert: OrdererBlocksNotCertified
        expr: min by (instance, channel) (ordering_channel_serving{reason=~"too_few_sign|policy|not_certified"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "blocks of channel {{ $labels.channel }} lack signatures on {{ $labels.instance }}: peers do not get them"
      - alert: OrdererRefusesClients
        expr: rate(ordering_frontend_overloaded[5m]) + rate(ordering_frontend_timed_out[5m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns envelopes away under load, or gets no acknowledgement for them"
      - alert: OrdererDiskLow
        expr: ordering_disk_free_bytes < 5 * 1024 * 1024 * 1024 or ordering_disk_free_bytes / ordering_disk_total_bytes < 0.05 or ordering_journal_disk_free_bytes < 1024 * 1024 * 1024
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has little room on its disk"
      - alert: OrdererDiskSlow
        expr: rate(ordering_journal_sync_seconds_sum[5m]) / rate(ordering_journal_sync_seconds_count[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the journal of {{ $labels.instance }} waits {{ $value }} s for each sync"
      - alert: OrdererDiskDamaged
        expr: ordering_ledger_damaged > 0 or ordering_journal_damaged > 0 or increase(ordering_ledger_repairs[1h]) > 0 or increase(ordering_journal_damage[1h]) > 0 or ((ordering_ledger_repairs > 0 or ordering_journal_damage > 0) and on (instance) (time() - process_start_time_seconds < 3600))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk"
      - alert: OrdererCertificateEnds
        expr: ordering_certificate_expiry_seconds < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "certificate {{ $labels.certificate }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
      - alert: OrdererConsenterCertificateEnds
        expr: min by (channel, consenter, certificate) (ordering_consenter_certificate_expiry_seconds) < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.certificate }} of consenter {{ $labels.consenter }} in channel {{ $labels.channel }} ends in {{ $value | humanizeDuration }}"
