# Each alert names a page of docs/runbooks, which says what to do.
# sfmedir.rules.test.yml tests every expression.
groups:
  - name: sfmedir-masters
    rules:
      - alert: SfmedirNoLeader
        expr: max by (cluster) (sfmedir_consensus_leads) == 0 or absent(sfmedir_consensus_leads)
        for: 1m
        labels: { severity: critical, runbook: link-down }
        annotations:
          summary: "No master leads: nothing can be stored or found."
      - alert: SfmedirMasterCutOff
        expr: |
          sfmedir_consensus_has_leader == 0
            and on (cluster) max by (cluster) (sfmedir_consensus_leads) == 1
        for: 2m
        labels: { severity: warning, runbook: master-away }
        annotations:
          summary: "{{ $labels.node }} runs, but cannot reach the leader."
      - alert: SfmedirMasterAway
        # Each election resets the metric, so `for` measures the absence, and the window bridges
        # elections. In this and the next two rules, the limit must exceed the heartbeat interval.
        expr: |
          max by (cluster, voter)
            (max_over_time(sfmedir_consensus_silent_seconds{kind="mcs"}[1m])) > 10
        for: 5m
        labels: { severity: warning, runbook: master-away }
        annotations:
          summary: "{{ $labels.voter }} is away. The cluster survives no other loss, and the witness's log grows."
      - alert: SfmedirMasterLost
        expr: |
          max by (cluster, voter)
            (max_over_time(sfmedir_consensus_silent_seconds{kind="mcs"}[1m])) > 10
        for: 4h
        labels: { severity: critical, runbook: master-disk-lost }
        annotations:
          summary: "{{ $labels.voter }} has been away for 4 hours: replace it if it cannot return."
      - alert: SfmedirWitnessAway
        expr: |
          max by (cluster, voter)
            (max_over_time(sfmedir_consensus_silent_seconds{kind="witness"}[1m])) > 10
        for: 5m
        labels: { severity: warning, runbook: witness-lost }
        annotations:
          summary: "{{ $labels.voter }} is away: now both masters are needed."
      - alert: SfmedirVoterStopped
        # A voter with a damaged write-ahead log exits at each start with 74.
        expr: up{job="sfmedir", role=~"mcs|witness"} == 0 or sfmedir_consensus_halted == 1
        for: 15m
        labels: { severity: warning, runbook: master-away }
        annotations:
          summary: "{{ $labels.node }} does not run. Read its log: exit code 74 means a damaged write-ahead log or disk."
      - alert: SfmedirVoterRestored
        expr: sfmedir_consensus_lost_entries > 0
        labels: { severity: critical, runbook: voter-restored }
        annotations:
          summary: "{{ $labels.node }} lacks {{ $value }} entries that it acknowledged: its disk is an older copy."
      - alert: SfmedirMastersRestored
        expr: max by (cluster) (sfmedir_state_outdated) == 1
        labels: { severity: critical, runbook: restore }
        annotations:
          summary: "The masters were restored from an older copy: newer files are missing."
      - alert: SfmedirStatesDiffer
        expr: max by (cluster) (sfmedir_states_differ) == 1
        labels: { severity: critical, runbook: voter-restored }
        annotations:
          summary: "The masters' states differ: delete nothing."
      - alert: SfmedirTermTooHigh
        expr: |
          sfmedir_consensus_term - on (cluster) group_left
            max by (cluster) (sfmedir_consensus_term and sfmedir_consensus_leads == 1) > 1000
        for: 5m
        labels: { severity: warning, runbook: voter-restored }
        annotations:
          summary: "The term of {{ $labels.node }} is {{ $value }} ahead of the leader's: the others ignore it."
      - alert: SfmedirWitnessLogFills
        expr: sfmedir_consensus_log_bytes > 0.5 * sfmedir_consensus_log_limit_bytes
        for: 1m
        labels: { severity: critical, runbook: master-away }
        annotations:
          summary: "The witness's log has {{ $value | humanize1024 }}B. At its limit nothing can be stored."

  - name: sfmedir-disks
    rules:
      - alert: SfmedirDiskSlow
        # A bound of the histogram is 0.262: more than one write in a hundred takes longer.
        expr: |
          histogram_quantile(0.99, sum by (cluster, role, node, le) (rate(sfmedir_fsync_seconds_bucket[5m]))) > 0.27
        for: 10m
        labels: { severity: warning, runbook: slow-or-full-disk }
        annotations:
          summary: "The disk of {{ $labels.node }} needs {{ $value | humanizeDuration }} for a write."
      - alert: SfmedirDiskFills
        expr: sfmedir_disk_free_bytes < 2e9 or predict_linear(sfmedir_disk_free_bytes[1d], 7 * 86400) < 0
        for: 1h
        labels: { severity: warning, runbook: slow-or-full-disk }
        annotations:
          summary: "The disk of {{ $labels.node }} is full within a week."

  - name: sfmedir-files
    rules:
      - alert: SfmedirFilesLost
        expr: max by (cluster) (sfmedir_repair_lost_files) > 0
        for: 5m
        labels: { severity: critical, runbook: images-endangered }
        annotations:
          summary: "{{ $value }} files cannot be restored now: bring back slaves that are away."
      - alert: SfmedirFilesEndangered
        expr: |
          max by (cluster) (sfmedir_repair_waiting_shadows) > 0
            or min by (cluster) (sfmedir_repair_fewest_losses_survived) == 0
        for: 30m
        labels: { severity: critical, runbook: images-endangered }
        annotations:
          summary: "Files survive no further loss, or their shadows wait for a slave."
      - alert: SfmedirJournalBehind
        expr: max by (cluster) (sfmedir_journal_needed_copies - sfmedir_journal_copies) > 0
        for: 5m
        labels: { severity: critical, runbook: images-endangered }
        annotations:
          summary: "Too few slaves have the whole journal: bring back slaves that are away."
      - alert: SfmedirSlaveUnhealthy
        expr: |
          min by (cluster, slave) (sfmedir_slave_reachable) == 0
            or max by (cluster, slave) (sfmedir_slave_read_only + sfmedir_slave_distrusted) > 0
            or max by (cluster, slave) (sfmedir_slave_bad_shadows) > 0
            or min by (cluster, slave) (sfmedir_slave_free_bytes - sfmedir_slave_reserve_bytes) < 0
        for: 10m
        labels: { severity: warning, runbook: images-endangered }
        annotations:
          summary: "{{ $labels.slave }} is away, stores nothing, or cannot read some shadows."

  - name: sfmedir-keys
    rules:
      - alert: SfmedirKeyStoreOutdated
        expr: max by (cluster) (sfmedir_key_store_outdated) == 1
        labels: { severity: critical, runbook: restore }
        annotations:
          summary: "The KCE's key store is an older copy: restore it from the slaves."
      - alert: SfmedirKeysMissing
        expr: max by (cluster) (sfmedir_missing_keys) > 0
        for: 1m
        labels: { severity: critical, runbook: restore }
        annotations:
          summary: "Files cannot be opened, because their keys are lost or retired."
      - alert: SfmedirCampaignHalted
        expr: sfmedir_campaign_halted == 1
        for: 5m
        labels: { severity: warning, runbook: campaign-halted }
        annotations:
          summary: "The campaign {{ $labels.campaign }} cannot continue."
      - alert: SfmedirDaemonDown
        # Voters and slaves have alerts of their own.
        expr: up{job="sfmedir", role=~"kce|mo|mu|gateway|web|coordinator|participant"} == 0
        for: 5m
        labels: { severity: critical, runbook: daemon-down }
        annotations:
          summary: "{{ $labels.node }} does not answer."
      - alert: SfmedirDaemonFails
        expr: sfmedir_daemon_failing == 1
        for: 5m
        labels: { severity: critical, runbook: daemon-down }
        annotations:
          summary: "{{ $labels.node }} cannot do its work: 'sfmedir status' says why."
      - alert: SfmedirJobFails
        expr: max by (cluster, node) (sfmedir_worker_failing_seconds) > 0
        for: 15m
        labels: { severity: warning, runbook: daemon-down }
        annotations:
          summary: "A background job of {{ $labels.node }} keeps failing."
      - alert: SfmedirBucketBacklog
        expr: sfmedir_bucket_backlog_seconds > 0
        for: 30m
        labels: { severity: warning, runbook: images-endangered }
        annotations:
          summary: "{{ $labels.node }} does not keep up with the uploads to its bucket."
      - alert: SfmedirGatewayBacklog
        expr: sfmedir_gateway_backlog_seconds > 600 or sfmedir_gateway_commitment_seconds > 600
        for: 5m
        labels: { severity: warning, runbook: daemon-down }
        annotations:
          summary: "Objects or requests for commitment wait at {{ $labels.node }}."
      - alert: SfmedirMessagesWait
        expr: sfmedir_hl7_backlog_seconds > 600 or sfmedir_hl7_refused_messages > 0
        for: 5m
        labels: { severity: warning, runbook: daemon-down }
        annotations:
          summary: "HL7 messages wait at {{ $labels.node }}."
      - alert: SfmedirMirrorBehind
        expr: sfmedir_mirror_behind == 1
        for: 5m
        labels: { severity: warning, runbook: daemon-down }
        annotations:
          summary: "{{ $labels.node }} has fallen behind the PACS {{ $labels.pacs }}."
      - alert: SfmedirMirrorIncomplete
        # A study that is still arriving at the PACS makes its day incomplete for some minutes.
        expr: sfmedir_mirror_incomplete_days > 0
        for: 6h
        labels: { severity: warning, runbook: daemon-down }
        annotations:
          summary: "{{ $labels.node }} cannot copy all of the PACS {{ $labels.pacs }}."
      - alert: SfmedirCertificateExpires
        # Nodes renew a certificate of 7 days when 2.3 to 2.1 days are left.
        expr: sfmedir_certificate_expires_timestamp_seconds - time() < 2 * 86400
        for: 1h
        labels: { severity: critical, runbook: daemon-down }
        annotations:
          summary: "The certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }} and was not renewed."

  - name: sfmedir-audit
    rules:
      - alert: SfmedirAuditAlarm
        # The window outlasts a daemon that the attacker stops, and a hasty acknowledgement.
        expr: |
          sfmedir_audit_alarm_open == 1
            or time() - max_over_time(sfmedir_audit_alarm_timestamp_seconds[1h]) < 3600
        labels: { severity: critical, runbook: audit-alarm }
        annotations:
          summary: "{{ $labels.node }} has raised the alarm '{{ $labels.alarm }}'."
      - alert: SfmedirAuditFails
        expr: sfmedir_audit_failing == 1 or sfmedir_audit_export_failing == 1
        for: 5m
        labels: { severity: critical, runbook: daemon-down }
        annotations:
          summary: "{{ $labels.node }} cannot write or export its audit journal."
