# promtool test rules sfmedir.rules.test.yml
# Each alert is tested shortly before it must fire and when it does.
rule_files: [sfmedir.rules.yml]
evaluation_interval: 1m
tests:
  - name: no voter leads after six minutes
    interval: 1m
    input_series:
      - { series: 'sfmedir_consensus_leads{cluster="h",node="mcs-1"}', values: "1x5 0x20" }
      - { series: 'sfmedir_consensus_leads{cluster="h",node="mcs-2"}', values: "0x25" }
      - { series: 'sfmedir_consensus_has_leader{cluster="h",node="mcs-1"}', values: "1x25" }
      - { series: 'sfmedir_consensus_has_leader{cluster="h",node="mcs-2"}', values: "0x25" }
    alert_rule_test:
      - { eval_time: 1m, alertname: SfmedirMasterCutOff }
      - eval_time: 3m
        alertname: SfmedirMasterCutOff
        exp_alerts:
          - exp_labels: { cluster: h, node: mcs-2, severity: warning, runbook: master-away }
            exp_annotations: { summary: "mcs-2 runs, but cannot reach the leader." }
      # Without any leader the other alert is right.
      - { eval_time: 10m, alertname: SfmedirMasterCutOff }
      - { eval_time: 6m, alertname: SfmedirNoLeader }
      - eval_time: 8m
        alertname: SfmedirNoLeader
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: link-down }
            exp_annotations: { summary: "No master leads: nothing can be stored or found." }

  - name: no master can be asked
    interval: 1m
    input_series: [{ series: 'up{job="sfmedir",role="mcs",node="mcs-1",cluster="h"}', values: "0x30" }]
    alert_rule_test:
      - eval_time: 2m
        alertname: SfmedirNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, runbook: link-down }
            exp_annotations: { summary: "No master leads: nothing can be stored or found." }
      - { eval_time: 14m, alertname: SfmedirVoterStopped }
      - eval_time: 16m
        alertname: SfmedirVoterStopped
        exp_alerts:
          - exp_labels:
              { job: sfmedir, role: mcs, node: mcs-1, cluster: h, severity: warning, runbook: master-away }
            exp_annotations:
              summary: "mcs-1 does not run. Read its log: exit code 74 means a damaged write-ahead log or disk."

  - name: the other voters are silent, and an election resets the metric after two hours
    interval: 1m
    input_series:
      - series: 'sfmedir_consensus_silent_seconds{cluster="h",node="mcs-1",voter="mcs-2",kind="mcs"}'
        values: "0+60x120 0+60x180"
      - series: 'sfmedir_consensus_silent_seconds{cluster="h",node="mcs-1",voter="witness-1",kind="witness"}'
        values: "0+60x120 0+60x180"
    alert_rule_test:
      - { eval_time: 5m, alertname: SfmedirMasterAway }
      - { eval_time: 5m, alertname: SfmedirWitnessAway }
      - { eval_time: 4h, alertname: SfmedirMasterLost }
      - eval_time: 6m
        alertname: SfmedirMasterAway
        exp_alerts:
          - exp_labels: { cluster: h, voter: mcs-2, severity: warning, runbook: master-away }
            exp_annotations:
              summary: "mcs-2 is away. The cluster survives no other loss, and the witness's log grows."
      - eval_time: 6m
        alertname: SfmedirWitnessAway
        exp_alerts:
          - exp_labels: { cluster: h, voter: witness-1, severity: warning, runbook: witness-lost }
            exp_annotations: { summary: "witness-1 is away: now both masters are needed." }
      - eval_time: 241m
        alertname: SfmedirMasterLost
        exp_alerts:
          - exp_labels: { cluster: h, voter: mcs-2, severity: critical, runbook: master-disk-lost }
            exp_annotations:
              summary: "mcs-2 has been away for 4 hours: replace it if it cannot return."

  - name: alarms of voters
    interval: 1m
    input_series:
      - { series: 'sfmedir_consensus_lost_entries{cluster="h",node="mcs-2"}', values: "0x5 7x20" }
      - { series: 'sfmedir_state_outdated{cluster="h",node="mcs-1"}', values: "0x5 1x20" }
      - { series: 'sfmedir_states_differ{cluster="h",node="mcs-1"}', values: "0x5 1x20" }
      - { series: 'sfmedir_key_store_outdated{cluster="h",node="mcs-1"}', values: "0x5 1x20" }
      - { series: 'sfmedir_consensus_leads{cluster="h",node="mcs-1"}', values: "1x25" }
      - { series: 'sfmedir_consensus_leads{cluster="h",node="mcs-2"}', values: "0x25" }
      - { series: 'sfmedir_consensus_term{cluster="h",node="mcs-1"}', values: "7x25" }
      - { series: 'sfmedir_consensus_term{cluster="h",node="mcs-2"}', values: "7x5 5007x20" }
    alert_rule_test:
      - { eval_time: 5m, alertname: SfmedirVoterRestored }
      - { eval_time: 5m, alertname: SfmedirMastersRestored }
      - { eval_time: 5m, alertname: SfmedirStatesDiffer }
      - { eval_time: 5m, alertname: SfmedirKeyStoreOutdated }
      - { eval_time: 10m, alertname: SfmedirTermTooHigh }
      - eval_time: 6m
        alertname: SfmedirVoterRestored
        exp_alerts:
          - exp_labels: { cluster: h, node: mcs-2, severity: critical, runbook: voter-restored }
            exp_annotations:
              summary: "mcs-2 lacks 7 entries that it acknowledged: its disk is an older copy."
      - eval_time: 6m
        alertname: SfmedirMastersRestored
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: restore }
            exp_annotations:
              summary: "The masters were restored from an older copy: newer files are missing."
      - eval_time: 6m
        alertname: SfmedirStatesDiffer
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: voter-restored }
            exp_annotations: { summary: "The masters' states differ: delete nothing." }
      - eval_time: 6m
        alertname: SfmedirKeyStoreOutdated
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: restore }
            exp_annotations:
              summary: "The KCE's key store is an older copy: restore it from the slaves."
      - eval_time: 12m
        alertname: SfmedirTermTooHigh
        exp_alerts:
          - exp_labels: { cluster: h, node: mcs-2, severity: warning, runbook: voter-restored }
            exp_annotations:
              summary: "The term of mcs-2 is 5000 ahead of the leader's: the others ignore it."

  - name: the witness's log grows by 20 MB a minute
    interval: 1m
    input_series:
      - { series: 'sfmedir_consensus_log_bytes{cluster="h",node="witness-1"}', values: "0+20000000x30" }
      - { series: 'sfmedir_consensus_log_limit_bytes{cluster="h",node="witness-1"}', values: "268435456x30" }
      # Masters have no limit.
      - { series: 'sfmedir_consensus_log_bytes{cluster="h",node="mcs-1"}', values: "900000000x30" }
    alert_rule_test:
      - { eval_time: 7m, alertname: SfmedirWitnessLogFills }
      - eval_time: 8m
        alertname: SfmedirWitnessLogFills
        exp_alerts:
          - exp_labels: { cluster: h, node: witness-1, severity: critical, runbook: master-away }
            exp_annotations:
              summary: "The witness's log has 152.6MiB. At its limit nothing can be stored."

  - name: a slow disk, and one that fills
    interval: 1m
    input_series:
      - { series: 'sfmedir_fsync_seconds_bucket{cluster="h",role="mcs",node="mcs-1",le="0.262144"}', values: "0x30" }
      - { series: 'sfmedir_fsync_seconds_bucket{cluster="h",role="mcs",node="mcs-1",le="1.048576"}', values: "0+60x30" }
      - { series: 'sfmedir_fsync_seconds_bucket{cluster="h",role="mcs",node="mcs-1",le="+Inf"}', values: "0+60x30" }
      - { series: 'sfmedir_fsync_seconds_bucket{cluster="h",role="mcs",node="mcs-2",le="0.262144"}', values: "0+60x30" }
      - { series: 'sfmedir_fsync_seconds_bucket{cluster="h",role="mcs",node="mcs-2",le="1.048576"}', values: "0+60x30" }
      - { series: 'sfmedir_fsync_seconds_bucket{cluster="h",role="mcs",node="mcs-2",le="+Inf"}', values: "0+60x30" }
      - { series: 'sfmedir_disk_free_bytes{cluster="h",node="scs-1"}', values: "100e9-10e6x200" }
      - { series: 'sfmedir_disk_free_bytes{cluster="h",node="scs-2"}', values: "100e9x200" }
    alert_rule_test:
      - { eval_time: 9m, alertname: SfmedirDiskSlow }
      - eval_time: 12m
        alertname: SfmedirDiskSlow
        exp_alerts:
          - exp_labels: { cluster: h, role: mcs, node: mcs-1, severity: warning, runbook: slow-or-full-disk }
            exp_annotations: { summary: "The disk of mcs-1 needs 1.041s for a write." }
      - { eval_time: 50m, alertname: SfmedirDiskFills }
      - eval_time: 70m
        alertname: SfmedirDiskFills
        exp_alerts:
          - exp_labels: { cluster: h, node: scs-1, severity: warning, runbook: slow-or-full-disk }
            exp_annotations: { summary: "The disk of scs-1 is full within a week." }

  - name: slaves fail, and files lose shadows
    interval: 1m
    input_series:
      - { series: 'sfmedir_repair_lost_files{cluster="h",node="mcs-1"}', values: "3x60" }
      - { series: 'sfmedir_repair_waiting_shadows{cluster="h",node="mcs-1"}', values: "0x60" }
      - { series: 'sfmedir_repair_fewest_losses_survived{cluster="h",node="mcs-1"}', values: "0x60" }
      - { series: 'sfmedir_slave_reachable{cluster="h",node="mcs-1",slave="scs-1"}', values: "0x60" }
      - { series: 'sfmedir_slave_reachable{cluster="h",node="mcs-1",slave="scs-2"}', values: "1x60" }
      - { series: 'sfmedir_slave_read_only{cluster="h",node="mcs-1",slave="scs-2"}', values: "0x60" }
      - { series: 'sfmedir_slave_distrusted{cluster="h",node="mcs-1",slave="scs-2"}', values: "1x60" }
      - { series: 'sfmedir_slave_bad_shadows{cluster="h",node="mcs-1",slave="scs-3"}', values: "5x60" }
      - { series: 'sfmedir_slave_bad_shadows{cluster="h",node="mcs-1",slave="scs-4"}', values: "0x60" }
      - { series: 'sfmedir_slave_free_bytes{cluster="h",slave="scs-4"}', values: "9e9x60" }
      - { series: 'sfmedir_slave_reserve_bytes{cluster="h",slave="scs-4"}', values: "5e8x60" }
      - { series: 'sfmedir_slave_free_bytes{cluster="h",slave="scs-5"}', values: "4e8x60" }
      - { series: 'sfmedir_slave_reserve_bytes{cluster="h",slave="scs-5"}', values: "5e8x60" }
    alert_rule_test:
      - { eval_time: 4m, alertname: SfmedirFilesLost }
      - eval_time: 6m
        alertname: SfmedirFilesLost
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: images-endangered }
            exp_annotations:
              summary: "3 files cannot be restored now: bring back slaves that are away."
      - { eval_time: 29m, alertname: SfmedirFilesEndangered }
      - eval_time: 31m
        alertname: SfmedirFilesEndangered
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: images-endangered }
            exp_annotations:
              summary: "Files survive no further loss, or their shadows wait for a slave."
      - { eval_time: 9m, alertname: SfmedirSlaveUnhealthy }
      - eval_time: 11m
        alertname: SfmedirSlaveUnhealthy
        exp_alerts:
          - exp_labels: { cluster: h, slave: scs-1, severity: warning, runbook: images-endangered }
            exp_annotations: { summary: "scs-1 is away, stores nothing, or cannot read some shadows." }
          - exp_labels: { cluster: h, slave: scs-2, severity: warning, runbook: images-endangered }
            exp_annotations: { summary: "scs-2 is away, stores nothing, or cannot read some shadows." }
          - exp_labels: { cluster: h, slave: scs-3, severity: warning, runbook: images-endangered }
            exp_annotations: { summary: "scs-3 is away, stores nothing, or cannot read some shadows." }
          - exp_labels: { cluster: h, slave: scs-5, severity: warning, runbook: images-endangered }
            exp_annotations:
              summary: "scs-5 is away, stores nothing, or cannot read some shadows."

  - name: a certificate that is not renewed
    interval: 1m
    input_series:
      - { series: 'sfmedir_certificate_expires_timestamp_seconds{cluster="h",node="scs-1"}', values: "90000x90" }
      - { series: 'sfmedir_certificate_expires_timestamp_seconds{cluster="h",node="scs-2"}', values: "181440x90" }
    alert_rule_test:
      - eval_time: 60m
        alertname: SfmedirCertificateExpires
        exp_alerts:
          - exp_labels: { cluster: h, node: scs-1, severity: critical, runbook: daemon-down }
            exp_annotations:
              summary: "The certificate of scs-1 expires in 1d 0h 0m 0s and was not renewed."

  - name: one of two campaigns has halted
    interval: 1m
    input_series:
      - { series: 'sfmedir_campaign_halted{campaign="a"}', values: "1x9" }
      - { series: 'sfmedir_campaign_halted{campaign="b"}', values: "0x9" }
    alert_rule_test:
      - { eval_time: 4m, alertname: SfmedirCampaignHalted }
      - eval_time: 6m
        alertname: SfmedirCampaignHalted
        exp_alerts:
          - exp_labels: { campaign: a, severity: warning, runbook: campaign-halted }
            exp_annotations: { summary: "The campaign a cannot continue." }

  - name: an alarm stays open for hours, a daemon fails, and the journal lacks a copy
    interval: 1m
    input_series:
      - { series: 'sfmedir_audit_alarm_open{node="mu-1",alarm="erased"}', values: "1x180 0x9" }
      - { series: 'sfmedir_daemon_failing{node="web-1"}', values: "1x10" }
      - { series: 'sfmedir_daemon_failing{node="mo-1"}', values: "1 1 0x8" }
      - { series: 'sfmedir_journal_copies{cluster="h",node="mcs-1"}', values: "2x9 1x9" }
      - { series: 'sfmedir_journal_needed_copies{cluster="h",node="mcs-1"}', values: "2x19" }
    alert_rule_test:
      - eval_time: 3h
        alertname: SfmedirAuditAlarm
        exp_alerts:
          - exp_labels: { node: mu-1, alarm: erased, severity: critical, runbook: audit-alarm }
            exp_annotations: { summary: "mu-1 has raised the alarm 'erased'." }
      - { eval_time: 185m, alertname: SfmedirAuditAlarm }
      - eval_time: 6m
        alertname: SfmedirDaemonFails
        exp_alerts:
          - exp_labels: { node: web-1, severity: critical, runbook: daemon-down }
            exp_annotations: { summary: "web-1 cannot do its work: 'sfmedir status' says why." }
      - { eval_time: 14m, alertname: SfmedirJournalBehind }
      - eval_time: 16m
        alertname: SfmedirJournalBehind
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: images-endangered }
            exp_annotations:
              summary: "Too few slaves have the whole journal: bring back slaves that are away."

  - name: a user's daemon is down
    interval: 5m
    input_series:
      - { series: 'up{job="sfmedir",role="mu",node="mu-1"}', values: "1 0x5" }
    alert_rule_test:
      - { eval_time: 9m, alertname: SfmedirDaemonDown }
      - eval_time: 11m
        alertname: SfmedirDaemonDown
        exp_alerts:
          - exp_labels:
              { job: sfmedir, role: mu, node: mu-1, severity: critical, runbook: daemon-down }
            exp_annotations: { summary: "mu-1 does not answer." }

  - name: a slave raises an alarm and stops, and a key is missing
    interval: 1m
    input_series:
      - series: 'sfmedir_audit_alarm_timestamp_seconds{node="scs-1",alarm="mass deletion"}'
        values: "_x4 300 stale"
      - { series: 'sfmedir_missing_keys{cluster="h",node="mcs-1"}', values: "0 0 1x5" }
    alert_rule_test:
      - { eval_time: 3m, alertname: SfmedirAuditAlarm }
      - eval_time: 30m
        alertname: SfmedirAuditAlarm
        exp_alerts:
          - exp_labels:
              { node: scs-1, alarm: mass deletion, severity: critical, runbook: audit-alarm }
            exp_annotations: { summary: "scs-1 has raised the alarm 'mass deletion'." }
      - { eval_time: 70m, alertname: SfmedirAuditAlarm }
      - { eval_time: 1m, alertname: SfmedirKeysMissing }
      - eval_time: 4m
        alertname: SfmedirKeysMissing
        exp_alerts:
          - exp_labels: { cluster: h, severity: critical, runbook: restore }
            exp_annotations:
              summary: "Files cannot be opened, because their keys are lost or retired."

  - name: an audit journal fails, an export fails, and another export recovers
    interval: 1m
    input_series:
      - { series: 'sfmedir_audit_failing{node="mo-1"}', values: "1x10" }
      - { series: 'sfmedir_audit_failing{node="mu-1"}', values: "0x10" }
      - { series: 'sfmedir_audit_export_failing{node="mu-1"}', values: "1x10" }
      - { series: 'sfmedir_audit_export_failing{node="scs-1"}', values: "1 1 0x8" }
    alert_rule_test:
      - { eval_time: 4m, alertname: SfmedirAuditFails }
      - eval_time: 6m
        alertname: SfmedirAuditFails
        exp_alerts:
          - exp_labels: { node: mo-1, severity: critical, runbook: daemon-down }
            exp_annotations: { summary: "mo-1 cannot write or export its audit journal." }
          - exp_labels: { node: mu-1, severity: critical, runbook: daemon-down }
            exp_annotations: { summary: "mu-1 cannot write or export its audit journal." }

  - name: one bucket is away, and uploads to another one end
    interval: 1m
    input_series:
      - { series: 'sfmedir_bucket_backlog_seconds{node="scs-1"}', values: "1+60x40" }
      - { series: 'sfmedir_bucket_backlog_seconds{node="scs-2"}', values: "1+60x20 0x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: SfmedirBucketBacklog }
      - eval_time: 31m
        alertname: SfmedirBucketBacklog
        exp_alerts:
          - exp_labels: { node: scs-1, severity: warning, runbook: images-endangered }
            exp_annotations: { summary: "scs-1 does not keep up with the uploads to its bucket." }

  - name: objects wait at one gateway, a commitment at another, and a third is only busy
    interval: 1m
    input_series:
      - { series: 'sfmedir_gateway_backlog_seconds{node="gateway-1"}', values: "1+60x20" }
      - { series: 'sfmedir_gateway_commitment_seconds{node="gateway-2"}', values: "1+60x20" }
      - { series: 'sfmedir_gateway_backlog_seconds{node="gateway-3"}', values: "30x20" }
    alert_rule_test:
      - { eval_time: 14m, alertname: SfmedirGatewayBacklog }
      - eval_time: 16m
        alertname: SfmedirGatewayBacklog
        exp_alerts:
          - exp_labels: { node: gateway-1, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "Objects or requests for commitment wait at gateway-1." }
          - exp_labels: { node: gateway-2, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "Objects or requests for commitment wait at gateway-2." }

  - name: messages wait at one gateway, one is refused at another, and a third is only busy
    interval: 1m
    input_series:
      - { series: 'sfmedir_hl7_backlog_seconds{node="gateway-1"}', values: "1+60x20" }
      - { series: 'sfmedir_hl7_refused_messages{node="gateway-2"}', values: "0x9 1x10" }
      - { series: 'sfmedir_hl7_backlog_seconds{node="gateway-3"}', values: "30x20" }
    alert_rule_test:
      - { eval_time: 14m, alertname: SfmedirMessagesWait }
      - eval_time: 16m
        alertname: SfmedirMessagesWait
        exp_alerts:
          - exp_labels: { node: gateway-1, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "HL7 messages wait at gateway-1." }
          - exp_labels: { node: gateway-2, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "HL7 messages wait at gateway-2." }

  - name: one mirror falls behind and lacks objects, and another one is incomplete for an hour
    interval: 1m
    input_series:
      - { series: 'sfmedir_mirror_behind{node="gateway-1",pacs="OLD"}', values: "1x400" }
      - { series: 'sfmedir_mirror_behind{node="gateway-1",pacs="NEW"}', values: "0x400" }
      - { series: 'sfmedir_mirror_incomplete_days{node="gateway-1",pacs="OLD"}', values: "2x400" }
      - { series: 'sfmedir_mirror_incomplete_days{node="gateway-1",pacs="NEW"}', values: "1x60 0x340" }
    alert_rule_test:
      - eval_time: 6m
        alertname: SfmedirMirrorBehind
        exp_alerts:
          - exp_labels: { node: gateway-1, pacs: OLD, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "gateway-1 has fallen behind the PACS OLD." }
      - { eval_time: 59m, alertname: SfmedirMirrorIncomplete }
      - eval_time: 361m
        alertname: SfmedirMirrorIncomplete
        exp_alerts:
          - exp_labels: { node: gateway-1, pacs: OLD, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "gateway-1 cannot copy all of the PACS OLD." }

  - name: a job keeps failing, and another one recovers
    interval: 1m
    input_series:
      - { series: 'sfmedir_worker_failing_seconds{node="mo-1",worker="purge"}', values: "60+60x20" }
      - { series: 'sfmedir_worker_failing_seconds{node="mu-1",worker="keys"}', values: "1 61 0x18" }
    alert_rule_test:
      - { eval_time: 14m, alertname: SfmedirJobFails }
      - eval_time: 16m
        alertname: SfmedirJobFails
        exp_alerts:
          - exp_labels: { node: mo-1, severity: warning, runbook: daemon-down }
            exp_annotations: { summary: "A background job of mo-1 keeps failing." }
