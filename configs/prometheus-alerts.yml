# Alerts for ordering nodes. Each is something that a person must look at; its description says what to do.
# docs/reference/alerts.md is generated from this file.
# The job that scrapes the operations endpoints of nodes and frontends is expected to be called "orderer".
groups:
  - name: ordering-service
    rules:
      - alert: OrdererDown
        expr: up{job="orderer"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: >-
            Prometheus cannot reach the node, which may be waiting for disk space. Check the process and its last log
            line. A fatal fault begins with `this node stops`.
          manual: docs/backup-and-recovery.md#a-full-disk
      - alert: OrdererNotHealthy
        expr: ordering_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not healthy; /healthz says why"
          description: >-
            `/healthz` names a fault that needs a restart. Keep the log and restart the node. If the fault returns,
            treat the disk as lost.
          manual: docs/backup-and-recovery.md#restore-a-node
      - alert: OrdererNotReady
        expr: ordering_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.component }} of {{ $labels.instance }} is not ready; /readyz?all says why"
          description: >-
            A disk, the token, a group or a channel has not been ready for five minutes, the node has no channel, or a
            block was too large to be sent. `/readyz?all` gives the reason. With one such node the service goes on.
          manual: docs/monitoring.md#serving
      - alert: OrdererWarns
        expr: ordering_warnings > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had a warning for ten minutes; orderer status shows it"
          description: >-
            Something needs correcting although the channels may be served, such as checkpoints that do not become
            stable, or a block that is too large to be sent. `status` gives the cause and the remedy.
      - alert: OrdererPanicked
        # Not `increase`, which misses a panic before the first scrape.
        expr: ordering_panics > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has met a bug of its own; orderer status names the place"
          description: >-
            The process has survived a panic, and has dropped the work that caused it. Keep the log and report the bug.
            The alert lasts until a restart.
          manual: docs/troubleshooting.md#other-symptoms
      - alert: OrdererChannelFailed
        expr: min without (state, reason) (ordering_channel_serving{state="stuck"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "channel {{ $labels.channel }} is stuck on {{ $labels.instance }}; /readyz?all gives cause and remedy"
          description: >-
            The channel is stuck at this node, and somebody must act. `/readyz?all` gives the cause and the remedy.
          manual: docs/troubleshooting.md#a-channel-is-stuck
      - alert: OrderingNoQuorum
        expr: min without (state, reason) (ordering_channel_serving{reason=~"no_quorum|too_few_vote|journals_lost"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hears too few voting consenters of channel {{ $labels.channel }}"
          description: >-
            Too few consenters are linked, or too few of them vote. If one node has this alert, check its network. If
            all nodes have it, nothing is ordered until a quorum votes.
          manual: docs/troubleshooting.md#a-network-partition
      - alert: OrderingChannelUnserved
        expr: max by (namespace, channel) (ordering_channel_serving{state!="following",reason!~"onboarding|pulling|no_source|removing"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "none of the monitored nodes and frontends serves channel {{ $labels.channel }}"
          description: >-
            Each of them waits for something, such as its HSM or the other consenters, and refuses envelopes. `/readyz?all`
            gives the cause.
          manual: docs/monitoring.md#serving
      - alert: OrderingChannelDegraded
        expr: ordering_channel_degraded == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "channel {{ $labels.channel }} may stop without {{ $labels.instance }}; /ok-to-stop names who does no work"
          description: >-
            The channel is served, but one more fault can stop it. `/ok-to-stop` names the consenters that do no work for
            it, even if they run and are ready. Stop no other node until they do.
          manual: docs/monitoring.md#before-you-stop-a-node
      - alert: OrderingPeerAhead
        expr: ordering_channel_peer_ahead == 1
        labels: {severity: warning}
        annotations:
          summary: "channel {{ $labels.channel }} may have forked on {{ $labels.instance }}; orderer status names the peer"
          description: >-
            A peer claims blocks that the consenters lack, as after a start from an old copy or an empty disk. `status`
            names it. A peer can lie, so ask for its height. If it is true, stop the consenters and recover the channel.
          manual: docs/backup-and-recovery.md#a-peer-is-ahead
      - alert: OrderingStandstill
        expr: min without (state, reason) (ordering_channel_serving{reason="standstill"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "requests wait on {{ $labels.instance }}, and channel {{ $labels.channel }} orders nothing"
          description: >-
            Requests wait and nothing is ordered, although a quorum seems to vote. Look for hung nodes and full disks,
            and compare the regency in `status` on each node.
      - alert: OrderingLeaderKeepsChanging
        expr: sum without (reason) (increase(ordering_regency_changes[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "more than five changes of leader in ten minutes in group {{ $labels.group }}"
          description: >-
            A node or a link is slower than the rest. `status` gives the reason for the last change.
          manual: docs/troubleshooting.md#the-leader-keeps-changing
      - alert: OrderingNodeMisbehaves
        # A series begins with its first violation. One that only comes back unchanged after a gap in scraping is not new,
        # unless another process has counted it.
        expr: increase(ordering_misbehaviour[10m]) > 0 or (ordering_misbehaviour unless ordering_misbehaviour offset 10m unless (ordering_misbehaviour == last_over_time(ordering_misbehaviour[1w] offset 10m) unless on (job, instance) up offset 10m == 1)) or (ordering_misbehaviour and on (job, instance) process_start_time_seconds{job="orderer"} != last_over_time(process_start_time_seconds{job="orderer"}[1w] offset 10m))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} saw node {{ $labels.node }} do what no correct node does: {{ $labels.what }}"
          description: >-
            The named node violated the protocol. If it is yours, stop it, keep its data folder, and restore it with an
            empty one. Otherwise keep the log and tell its operator.
          manual: docs/backup-and-recovery.md#restore-a-node
      - alert: OrderingNodeSendsBadBlocks
        # A series can begin above 0, which is no increase. So any count is new unless it was known before, of the same process.
        expr: increase(ordering_frontend_faults{kind=~"bad_signature|mismatching_block|wrong_body|garbage"}[10m]) > 0 or (ordering_frontend_faults{kind=~"bad_signature|mismatching_block|wrong_body|garbage"} > 0 unless (ordering_frontend_faults == last_over_time(ordering_frontend_faults[1d] offset 10m) unless on (job, instance) process_start_time_seconds{job="orderer"} != last_over_time(process_start_time_seconds{job="orderer"}[1w] offset 10m)))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} got {{ $labels.kind }} from {{ $labels.node }}"
          description: >-
            The named node sent wrong blocks or signatures, which were ignored. If it is yours, stop it, keep its data
            folder, and restore it with an empty one. Otherwise keep the log and tell its operator.
          manual: docs/backup-and-recovery.md#restore-a-node
      - alert: OrderingNodeNotLinked
        expr: ordering_mesh_connected == 0 or ordering_mesh_heard == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "no link between {{ $labels.instance }} and node {{ $labels.node }}"
          description: >-
            The named node is down or unreachable, and counts towards the `f` faults that the group tolerates. Check its
            address in the channel configuration, its certificate and the firewall.
      - alert: OrderingNodeLate
        expr: ordering_frontend_late == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} does not take what {{ $labels.instance }} sends it"
          description: >-
            The named node reads too slowly. It is overloaded, or its link is slow.
      - alert: OrderingNodeSilent
        expr: ordering_silent == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not vote in group {{ $labels.group }}: it is new to the group, or has no journal of it"
          description: >-
            The node does not vote, because its group is new and lacks members, or because it has not been readmitted
            after a lost disk. Check that a quorum of the others runs. If the group is not new and no disk was lost,
            stop the node and mount its data folder.
          manual: docs/backup-and-recovery.md#restore-a-node
      - alert: OrdererBehind
        expr: min without (state, reason) (ordering_channel_serving{reason=~"behind|fetching|pulling"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind in channel {{ $labels.channel }}"
          description: >-
            The node has been catching up for five minutes. If the gap does not shrink, look for a slow disk, and check
            in its log which source it asks.
      - alert: OrdererBlocksNotCertified
        expr: min without (state, reason) (ordering_channel_serving{reason=~"too_few_sign|policy|not_certified"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "blocks of channel {{ $labels.channel }} lack signatures on {{ $labels.instance }}: peers do not get them"
          description: >-
            Blocks lack signatures, so peers do not get them. Too few nodes sign, or the running nodes cannot satisfy
            BlockValidation.
      - alert: OrdererRefusesClients
        expr: rate(ordering_frontend_overloaded[5m]) + rate(ordering_frontend_timed_out[5m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns envelopes away under load, or gets no acknowledgement for them"
          description: >-
            More arrives than is ordered. If `ordering_requests_waiting` is high too, the group is slow. Otherwise this
            node is catching up, or the clients exceed the limits.
          manual: docs/reference/limits.md#clients
      - alert: OrdererDiskLow
        expr: ordering_disk_free_bytes < 5 * 1024 * 1024 * 1024 or ordering_disk_free_bytes / ordering_disk_total_bytes < 0.05 or ordering_journal_disk_free_bytes < 1024 * 1024 * 1024 or (ordering_disk_free_inodes < 50000 and ordering_disk_free_inodes / ordering_disk_total_inodes < 0.15)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has little free disk space"
          description: >-
            Free disk space or inodes before the node stops taking envelopes. The manual says what you may delete.
          manual: docs/backup-and-recovery.md#a-full-disk
      - alert: OrdererDiskSlow
        expr: rate(ordering_journal_sync_seconds_sum[5m]) / rate(ordering_journal_sync_seconds_count[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the journal of {{ $labels.instance }} waits {{ $value }} s for each sync"
          description: >-
            Every decision waits for the disk. Give the journal a disk without other writers.
      - alert: OrdererDiskDamaged
        expr: ordering_ledger_damaged > 0 or ordering_journal_damaged > 0 or increase(ordering_ledger_repairs[1h]) > 0 or increase(ordering_journal_damage[1h]) > 0 or ((ordering_ledger_repairs > 0 or ordering_journal_damage > 0) and on (job, instance) (time() - process_start_time_seconds < 3600))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk"
          description: >-
            The node has damage on its disk, or has repaired some in the last hour.
          manual: docs/backup-and-recovery.md#damaged-files
      - alert: OrdererAuditLogFails
        expr: ordering_audit_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write the audit log of {{ $labels.log }}; orderer status says why"
          description: >-
            The node goes on without its audit log, and loses entries once the queue is full. `status` gives the error.
            Repair the disk or the permissions of the log's folder.
          manual: docs/audit.md#when-the-disk-is-full-or-slow
      - alert: OrdererAuditLogLosesEntries
        expr: increase(ordering_audit_entries_lost[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the audit log of {{ $labels.log }} on {{ $labels.instance }} has lost entries"
          description: >-
            Entries came faster than they were written, so the audit log has a gap. Check its disk. In the log `others`,
            look for a client that floods the node with requests.
          manual: docs/audit.md#when-the-disk-is-full-or-slow
      - alert: OrdererCertificateEnds
        expr: ordering_certificate_expiry_seconds < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "certificate {{ $labels.certificate }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: >-
            Renew the certificate. If you keep its key, no channel configuration has to change. For `tls_authority`,
            add the authority's new certificate to each channel.
          manual: docs/consenters.md#renew-a-certificate
      - alert: OrdererConsenterCertificateEnds
        expr: min by (namespace, channel, consenter, certificate) (ordering_consenter_certificate_expiry_seconds) < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.certificate }} of consenter {{ $labels.consenter }} in channel {{ $labels.channel }} ends in {{ $value | humanizeDuration }}"
          description: >-
            A certificate in a channel configuration expires soon. Replace it with `orderer renew`.
          manual: docs/consenters.md#renew-a-certificate
