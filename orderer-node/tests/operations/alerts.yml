# Tests of the alerts: promtool test rules alerts.yml
# A sample comes each minute, as with Prometheus' defaults. In each test the node `ill` has the alert, and `well` has none.
rule_files: [../../../configs/prometheus-alerts.yml]
evaluation_interval: 1m
tests:
  - name: OrdererDown
    interval: 1m
    input_series:
      - {series: 'up{instance="well",job="orderer"}', values: 1x30}
      - {series: 'up{instance="ill",job="orderer"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererDown",instance="ill"}', value: 1}]
  - name: OrdererNotHealthy
    interval: 1m
    input_series:
      - {series: 'ordering_healthy{instance="well"}', values: 1x30}
      - {series: 'ordering_healthy{instance="ill"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererNotHealthy",instance="ill"}', value: 1}]
  - name: OrdererNotReady
    interval: 1m
    input_series:
      - {series: 'ordering_ready{instance="well",component="disk"}', values: 1x12 0 0 0 1x15}
      - {series: 'ordering_ready{instance="ill",component="disk"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererNotReady",instance="ill"}', value: 1}]
  - name: OrdererWarns
    interval: 1m
    input_series:
      - {series: 'ordering_warnings{instance="well"}', values: 0x9 1x6 0x15}
      - {series: 'ordering_warnings{instance="ill"}', values: 2x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererWarns",instance="ill"}', value: 1}]
  - name: OrdererPanicked
    interval: 1m
    input_series:
      - {series: 'ordering_panics{instance="well"}', values: 0x30}
      - {series: 'ordering_panics{instance="restarted"}', values: 0x5 2x5 0x18}
      - {series: 'ordering_panics{instance="ill"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererPanicked",instance="ill"}', value: 1}]
  - name: OrdererChannelFailed
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="serving",reason=""}', values: 1x30}
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="stuck",reason="failed"}', values: _x15 0 stale}
      - {series: 'ordering_channel_serving{instance="ill",channel="a",state="stuck",reason="failed"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererChannelFailed",instance="ill"}', value: 1}]
  - name: OrderingNoQuorum
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="serving",reason=""}', values: 1x30}
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="waiting",reason="no_quorum"}', values: _x15 0 stale}
      - {series: 'ordering_channel_serving{instance="ill",channel="a",state="waiting",reason="no_quorum"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingNoQuorum",instance="ill"}', value: 1}]
  - name: OrderingChannelUnserved
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="serving",reason="none"}', values: 1x30}
      - {series: 'ordering_channel_serving{instance="ill",channel="a",state="waiting",reason="token"}', values: 0x30}
      - {series: 'ordering_channel_serving{instance="well",channel="b",state="following",reason="none"}', values: 0x30}
      - {series: 'ordering_channel_serving{instance="well",channel="c",state="waiting",reason="onboarding"}', values: 0x30}
      - {series: 'ordering_channel_serving{instance="ill",channel="d",state="waiting",reason="token"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, channel) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingChannelUnserved",channel="d"}', value: 1}]
  - name: An alert keeps the labels that route it
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="ill",namespace="n",channel="a",state="stuck",reason="no_quorum"}', values: 0x30}
    promql_expr_test:
      - expr: count by (namespace) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{namespace="n"}', value: 3}]
  - name: OrderingChannelDegraded
    interval: 1m
    input_series:
      - {series: 'ordering_channel_degraded{instance="well",channel="a"}', values: 0x10 1x5 0x14}
      - {series: 'ordering_channel_degraded{instance="ill",channel="a"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingChannelDegraded",instance="ill"}', value: 1}]
  - name: OrderingPeerAhead
    interval: 1m
    input_series:
      - {series: 'ordering_channel_peer_ahead{instance="well",channel="a"}', values: 0x30}
      - {series: 'ordering_channel_peer_ahead{instance="ill",channel="a"}', values: 0x14 1x15}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingPeerAhead",instance="ill"}', value: 1}]
  - name: OrderingStandstill
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="serving",reason=""}', values: 1x30}
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="waiting",reason="standstill"}', values: _x15 0 stale}
      - {series: 'ordering_channel_serving{instance="ill",channel="a",state="waiting",reason="standstill"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingStandstill",instance="ill"}', value: 1}]
  - name: OrderingLeaderKeepsChanging
    interval: 1m
    input_series:
      - {series: 'ordering_regency_changes{instance="well",group="g"}', values: 3x10 4 5x20}
      - {series: 'ordering_regency_changes{instance="ill",group="g"}', values: 0+1x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingLeaderKeepsChanging",instance="ill"}', value: 1}]
  - name: OrderingNodeMisbehaves
    interval: 1m
    input_series:
      - {series: 'ordering_misbehaviour{instance="well",node="2",what="garbage"}', values: 1x30}
      - {series: 'ordering_misbehaviour{instance="ill",node="2",what="garbage"}', values: _x12 1x18}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingNodeMisbehaves",instance="ill"}', value: 1}]
  - name: OrderingNodeMisbehaves after a gap in scraping, or a restart
    interval: 1m
    input_series:
      - {series: 'up{instance="well"}', values: 1x20 0x19 1x20}
      - {series: 'ordering_misbehaviour{instance="well",node="2",what="garbage"}', values: 1x20 stale _x19 1x20}
      # Prometheus itself did not run.
      - {series: 'up{instance="unwatched"}', values: 1x20 _x20 1x20}
      - {series: 'ordering_misbehaviour{instance="unwatched",node="2",what="garbage"}', values: 1x20 _x20 1x20}
      - {series: 'up{instance="first in the gap"}', values: 1x20 0x19 1x20}
      - {series: 'ordering_misbehaviour{instance="first in the gap",node="2",what="garbage"}', values: _x41 1x20}
      - {series: 'up{instance="again in the gap"}', values: 1x20 0x19 1x20}
      - {series: 'ordering_misbehaviour{instance="again in the gap",node="2",what="garbage"}', values: 1x20 stale _x19 2x20}
      - {series: 'up{instance="restarted"}', values: 1x20 0 1x39}
      - {series: 'ordering_misbehaviour{instance="restarted",node="2",what="garbage"}', values: 1x20 stale _x19 1x20}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="OrderingNodeMisbehaves",alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{instance="first in the gap"}', value: 1}
          - {labels: '{instance="again in the gap"}', value: 1}
          - {labels: '{instance="restarted"}', value: 1}
  - name: The counts of a new process are new, even if they equal those of the last
    interval: 1m
    input_series:
      - {series: 'up{job="orderer",instance="long down"}', values: 1x20 0x19 1x20}
      - {series: 'process_start_time_seconds{job="orderer",instance="long down"}', values: 0x20 stale _x19 2430x20}
      - {series: 'ordering_misbehaviour{job="orderer",instance="long down",node="2",what="garbage"}', values: 1x20 stale _x19 1x20}
      - {series: 'ordering_frontend_faults{job="orderer",instance="long down",node="2",kind="garbage"}', values: 1x20 stale _x19 1x20}
      - {series: 'up{job="orderer",instance="between scrapes"}', values: 1x60}
      - {series: 'process_start_time_seconds{job="orderer",instance="between scrapes"}', values: 0x40 2430x20}
      - {series: 'ordering_misbehaviour{job="orderer",instance="between scrapes",node="2",what="garbage"}', values: 1x60}
      - {series: 'ordering_frontend_faults{job="orderer",instance="between scrapes",node="2",kind="garbage"}', values: 1x60}
      - {series: 'up{job="orderer",instance="scraped late"}', values: 1x20 0x19 1x20}
      - {series: 'process_start_time_seconds{job="orderer",instance="scraped late"}', values: 0x20 stale _x19 1300x20}
      - {series: 'ordering_misbehaviour{job="orderer",instance="scraped late",node="2",what="garbage"}', values: 1x20 stale _x19 1x20}
      - {series: 'ordering_frontend_faults{job="orderer",instance="scraped late",node="2",kind="garbage"}', values: 1x20 stale _x19 1x20}
      - {series: 'up{job="orderer",instance="same process"}', values: 1x20 0x19 1x20}
      - {series: 'process_start_time_seconds{job="orderer",instance="same process"}', values: 0x20 stale _x19 0x20}
      - {series: 'ordering_misbehaviour{job="orderer",instance="same process",node="2",what="garbage"}', values: 1x20 stale _x19 1x20}
      - {series: 'ordering_frontend_faults{job="orderer",instance="same process",node="2",kind="garbage"}', values: 1x20 stale _x19 1x20}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname=~"OrderingNodeMisbehaves|OrderingNodeSendsBadBlocks",alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{instance="long down"}', value: 2}
          - {labels: '{instance="between scrapes"}', value: 2}
          - {labels: '{instance="scraped late"}', value: 2}
      - expr: count by (instance) (ALERTS{alertname=~"OrderingNodeMisbehaves|OrderingNodeSendsBadBlocks",alertstate="firing"})
        eval_time: 55m
        exp_samples: []
  - name: In a job of another name, a new count still fires and an old one does not
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="other",instance="well"}', values: 0x30}
      - {series: 'ordering_misbehaviour{job="other",instance="well",node="2",what="garbage"}', values: 1x30}
      - {series: 'ordering_frontend_faults{job="other",instance="well",node="2",kind="garbage"}', values: 1x30}
      - {series: 'process_start_time_seconds{job="other",instance="ill"}', values: 0x30}
      - {series: 'ordering_misbehaviour{job="other",instance="ill",node="2",what="garbage"}', values: _x20 1x10}
      - {series: 'ordering_frontend_faults{job="other",instance="ill",node="2",kind="garbage"}', values: _x20 1x10}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{instance="ill"}', value: 2}]
  - name: OrderingNodeSendsBadBlocks
    interval: 1m
    input_series:
      - {series: 'ordering_frontend_faults{instance="well",node="2",kind="missing_body"}', values: 0+1x30}
      - {series: 'ordering_frontend_faults{instance="ill",node="2",kind="bad_signature"}', values: 0x12 1x18}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingNodeSendsBadBlocks",instance="ill"}', value: 1}]
  - name: A fault before the first scrape of its series is new, and one from before a gap in the scrapes is not
    interval: 1m
    input_series:
      - {series: 'ordering_frontend_faults{job="orderer",instance="clean",node="2",kind="wrong_body"}', values: _x32 0x8}
      - {series: 'ordering_frontend_faults{job="orderer",instance="gap",node="2",kind="wrong_body"}', values: 1x15 stale _x15 1x8}
      - {series: 'ordering_frontend_faults{job="orderer",instance="born",node="2",kind="wrong_body"}', values: _x32 1x8}
      - {series: 'ordering_frontend_faults{job="orderer",instance="back",node="2",kind="wrong_body"}', values: 0x15 stale _x15 1x8}
      - {series: 'ordering_frontend_faults{job="orderer",instance="restarted",node="2",kind="wrong_body"}', values: 1x40}
      - {series: 'process_start_time_seconds{job="orderer",instance="restarted"}', values: 0x31 1900x8}
      - {series: 'process_start_time_seconds{job="orderer",instance="clean"}', values: _x32 1900x8}
      - {series: 'process_start_time_seconds{job="orderer",instance="gap"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="OrderingNodeSendsBadBlocks",instance="born"}', value: 1}
          - {labels: '{alertname="OrderingNodeSendsBadBlocks",instance="back"}', value: 1}
          - {labels: '{alertname="OrderingNodeSendsBadBlocks",instance="restarted"}', value: 1}
  - name: OrderingNodeNotLinked
    interval: 1m
    input_series:
      - {series: 'ordering_mesh_heard{instance="well",node="2"}', values: 1x12 0 0 0 1x15}
      - {series: 'ordering_mesh_heard{instance="ill",node="2"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingNodeNotLinked",instance="ill"}', value: 1}]
  - name: OrderingNodeLate
    interval: 1m
    input_series:
      - {series: 'ordering_frontend_late{instance="well",node="2"}', values: 0x12 1 1 1 0x15}
      - {series: 'ordering_frontend_late{instance="ill",node="2"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingNodeLate",instance="ill"}', value: 1}]
  - name: OrderingNodeSilent
    interval: 1m
    input_series:
      - {series: 'ordering_silent{instance="well",group="g"}', values: 0x10 1x5 0x15}
      - {series: 'ordering_silent{instance="ill",group="g"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrderingNodeSilent",instance="ill"}', value: 1}]
  - name: OrdererBehind
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="other",channel="a",state="serving",reason="none"}', values: 1x30}
      - {series: 'ordering_channel_serving{instance="well",channel="a",state="waiting",reason="behind"}', values: _x13 0 0 0 stale}
      - {series: 'ledger_blockchain_height{instance="well",channel="a"}', values: 0+720x30}
      - {series: 'ledger_blockchain_height{instance="ill",channel="a"}', values: 700+720x30}
      - {series: 'ordering_channel_serving{instance="ill",channel="a",state="waiting",reason="behind"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererBehind",instance="ill"}', value: 1}]
  - name: OrdererBlocksNotCertified
    interval: 1m
    input_series:
      - {series: 'ordering_channel_serving{instance="other",channel="a",state="serving",reason="none"}', values: 1x30}
      - {series: 'ledger_blockchain_height{instance="well",channel="a"}', values: 2+720x30}
      - {series: 'ordering_certified_height{instance="well",channel="a"}', values: 0+720x30}
      - {series: 'ordering_channel_serving{instance="ill",channel="a",state="waiting",reason="not_certified"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererBlocksNotCertified",instance="ill"}', value: 1}]
  - name: OrdererRefusesClients
    interval: 1m
    input_series:
      - {series: 'ordering_frontend_overloaded{instance="well"}', values: 9x30}
      - {series: 'ordering_frontend_timed_out{instance="well"}', values: 0x30}
      - {series: 'ordering_frontend_overloaded{instance="ill"}', values: 0+5x30}
      - {series: 'ordering_frontend_timed_out{instance="ill"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererRefusesClients",instance="ill"}', value: 1}]
  - name: OrdererDiskLow
    interval: 1m
    input_series:
      - {series: 'ordering_disk_free_bytes{instance="well"}', values: 20e9x30}
      - {series: 'ordering_disk_total_bytes{instance="well"}', values: 100e9x30}
      - {series: 'ordering_disk_free_bytes{instance="ill"}', values: 20e9x30}
      - {series: 'ordering_disk_total_bytes{instance="ill"}', values: 1000e9x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererDiskLow",instance="ill"}', value: 1}]
  - name: OrdererDiskSlow
    interval: 1m
    input_series:
      - {series: 'ordering_journal_sync_seconds_sum{instance="well"}', values: 0+1x30}
      - {series: 'ordering_journal_sync_seconds_count{instance="well"}', values: 0+100x30}
      - {series: 'ordering_journal_sync_seconds_sum{instance="ill"}', values: 0+20x30}
      - {series: 'ordering_journal_sync_seconds_count{instance="ill"}', values: 0+100x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererDiskSlow",instance="ill"}', value: 1}]
  - name: OrdererDiskDamaged
    interval: 1m
    input_series:
      - {series: 'ordering_ledger_repairs{instance="well",channel="a"}', values: 0x30}
      - {series: 'ordering_ledger_repairs{instance="ill",channel="a"}', values: 0x10 1x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererDiskDamaged",instance="ill"}', value: 1}]
  - name: Damage is new after a start of the node, and not after that of another program on its machine
    interval: 1m
    input_series:
      - {series: 'ordering_ledger_repairs{job="orderer",instance="well",channel="a"}', values: 1x80}
      - {series: 'process_start_time_seconds{job="orderer",instance="well"}', values: 0x80}
      - {series: 'process_start_time_seconds{job="machine",instance="well"}', values: 0x70 4230x9}
      - {series: 'ordering_ledger_repairs{job="orderer",instance="ill",channel="a"}', values: 1x80}
      - {series: 'process_start_time_seconds{job="orderer",instance="ill"}', values: 0x70 4230x9}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: [{labels: '{alertname="OrdererDiskDamaged",instance="ill"}', value: 1}]
  - name: OrdererAuditLogFails
    interval: 1m
    input_series:
      - {series: 'ordering_audit_failing{instance="well",log="administrators"}', values: 0x14 1 0x14}
      - {series: 'ordering_audit_failing{instance="ill",log="administrators"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererAuditLogFails",instance="ill"}', value: 1}]
  - name: OrdererAuditLogLosesEntries
    interval: 1m
    input_series:
      - {series: 'ordering_audit_entries_lost{instance="well",log="administrators"}', values: 7x30}
      - {series: 'ordering_audit_entries_lost{instance="ill",log="administrators"}', values: 0x12 3x18}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererAuditLogLosesEntries",instance="ill"}', value: 1}]
  - name: OrdererCertificateEnds
    interval: 1m
    input_series:
      - {series: 'ordering_certificate_expiry_seconds{instance="well",certificate="tls"}', values: 3000000-60x30}
      - {series: 'ordering_certificate_expiry_seconds{instance="ill",certificate="tls"}', values: 2000000-60x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererCertificateEnds",instance="ill"}', value: 1}]
  - name: OrdererConsenterCertificateEnds
    interval: 1m
    input_series:
      - {series: 'ordering_consenter_certificate_expiry_seconds{instance="a",channel="a",consenter="well",certificate="identity"}', values: 3000000-60x30}
      - {series: 'ordering_consenter_certificate_expiry_seconds{instance="a",channel="a",consenter="ill",certificate="identity"}', values: 2000000-60x30}
    promql_expr_test:
      - expr: count by (alertname, consenter) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="OrdererConsenterCertificateEnds",consenter="ill"}', value: 1}]
