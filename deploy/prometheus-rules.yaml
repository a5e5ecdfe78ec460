# Prometheus alerting rules for a node's metrics (specs/guides/operators/monitoring.md). List this file under `rule_files`, and scrape each
# node under one job:
#
#   scrape_configs:
#     - job_name: glasslog
#       static_configs:
#         - targets: ["127.0.0.1:8001"]  # http.bind in the node's configuration
#
# severity page: wake somebody. severity ticket: on the next working day.
groups:
  - name: glasslog
    rules:
      - alert: GlasslogDown
        expr: up{job="glasslog"} == 0 or absent(up{job="glasslog"})  # service discovery forgets a pod that is gone
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ with $labels.instance }}The glasslog node {{ . }} is down{{ else }}Prometheus finds no glasslog node{{ end }}"
          next: "Read the last line of its log: it says why the node exited. If no node is found, check that it is deployed and scraped as the job glasslog."
      - alert: GlasslogHalted
        expr: glasslog_state{state="halted"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has halted and no longer votes"
          next: "Call the other institutes now, and keep the store as it is."
      - alert: GlasslogEvidence
        expr: glasslog_evidence == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.accused }} violated the protocol: {{ $labels.fault }}"
          next: "Call that institute: its key may be stolen, but an author-fork can also follow a lost disk. This alert never clears, so silence it afterwards."
      - alert: GlasslogNotReady
        expr: glasslog_ready == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          next: "Run glasslog node status."
      - alert: GlasslogNotVoting
        expr: glasslog_voting == 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "The validator {{ $labels.instance }} does not vote"
          next: "Run glasslog node status, or glasslog node recover if state was lost. Fix it soon: one more failure may halt the log."
      - alert: GlasslogNoSpareValidator
        expr: glasslog_validators_spare < 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "One more validator failure halts the log, or too many have failed already"
          next: "glasslog node status lists the missing validators: call their institutes."
      - alert: GlasslogPeerNotVoting
        expr: glasslog_peer_voting == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.peer }} does not vote for new entries, or {{ $labels.instance }} does not hear it"
          next: "glasslog node status says whether it is absent, draining, closed or recovering: tell that institute."
      - alert: GlasslogPeerBehind
        expr: glasslog_peer_height < ignoring(peer) group_left glasslog_finalized_height offset 10m
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.peer }} is more than ten minutes behind {{ $labels.instance }}"
          next: "Ask that member to run glasslog node status."
      - alert: GlasslogStandstill
        expr: glasslog_standstill_seconds > 60
        labels: {severity: page}
        annotations:
          summary: "Submissions are not being finalized or published at {{ $labels.instance }}"
          next: "Run glasslog node status."
      - alert: GlasslogChangeWaiting
        expr: glasslog_changes_waiting > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "An approved reconfiguration has not taken effect at {{ $labels.instance }}"
          next: "glasslog node status names the validators that it waits for: call their institutes before it expires."
      - alert: GlasslogSubmissionStuck
        expr: glasslog_oldest_submission_seconds > 600
        labels: {severity: page}
        annotations:
          summary: "A submission has waited for {{ $value | humanizeDuration }} at {{ $labels.instance }}"
          next: "Run glasslog node status --why. A withdrawal may wait behind it."
      - alert: GlasslogSubmissionRejected
        expr: time() - glasslog_rejected_timestamp_seconds < 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can no longer log entries that it has acknowledged"
          next: "Tell its clients to check their submissions. This alert clears after a day."
      - alert: GlasslogExportFrozen
        expr: time() - glasslog_export_timestamp_seconds > 1800
        labels: {severity: page}
        annotations:
          summary: "The mirror {{ $labels.mirror }} of {{ $labels.instance }} was last exported {{ $value | humanizeDuration }} ago"
          next: "Run journalctl -u glasslog-export, and check its timer: the mirror's readers see no new withdrawal. If you gave up the mirror, delete the folder data.exports."
      - alert: GlasslogAuthorFlood
        expr: rate(glasslog_author_bytes_total[5m]) * 86400 > 10e9 and ignoring(author) glasslog_ready == 1  # not while it catches up
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.author }} writes {{ $value | humanize }}B a day to {{ $labels.instance }}"
          next: "Call that member, and follow the runbook on a looping pipeline."
      - alert: GlasslogStuckBehind
        expr: glasslog_lag_heights > 0 and delta(glasslog_finalized_height[10m]) == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is behind its peers and is not catching up"
          next: "Restart the node."
      - alert: GlasslogDiskLow
        expr: glasslog_disk_free_bytes < 10e9
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanize1024 }}B are left for the store of {{ $labels.instance }}"
          next: "Free some space: the node stops when the disk is full."
      - alert: GlasslogDiskFullSoon
        expr: glasslog_disk_full_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }} at the log's current growth rate"
          next: "Order a larger disk, and move the store to it."
      - alert: GlasslogStoreLimit
        expr: glasslog_store_bytes > 0.8 * 2^40
        labels: {severity: ticket}
        annotations:
          summary: "The store of {{ $labels.instance }} has {{ $value | humanize1024 }}B, and cannot exceed 1 TiB"
          next: "Archive old entries with glasslog node archive: the node stops at that limit, even on a larger disk."
      - alert: GlasslogClock
        expr: abs(glasslog_clock_offset_seconds) > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off"
          next: "Let NTP set it: timedatectl set-ntp true."
      - alert: GlasslogRestarting
        expr: changes(process_start_time_seconds{job="glasslog"}[1h]) > 3
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          next: "Read the last lines of its log."
      - alert: GlasslogDamageFound
        expr: delta(glasslog_damage_found[1d]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk"
          next: "The node repairs itself, but check the disk's health, and replace it if this returns. This alert clears after a day."
      - alert: GlasslogDamageUnrepaired
        expr: glasslog_damage_unrepaired > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "No peer or mirror has supplied a damaged part of the log at {{ $labels.instance }}"
          next: "Follow the runbook on a damaged disk. The node goes on logging meanwhile."
      - alert: GlasslogScrubOverdue
        expr: time() - glasslog_scrub_due_timestamp_seconds > 3 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The scrub of {{ $labels.instance }} has been due for {{ $value | humanizeDuration }}"
          next: "Run glasslog node check --scrub, which scrubs faster and says what keeps a scrub from ending."
