# Alerts for Prometheus over a node's metrics (specs/monitoring.md). Name this file under `rule_files`, and scrape each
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
        expr: up{job="glasslog"} == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The glasslog node {{ $labels.instance }} does not run"
          next: "Read the last line of its log: it says what ended it."
      - alert: GlasslogHalted
        expr: glasslog_state{state="halted"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has halted, and votes no more"
          next: "Call the other institutes now, and keep the store as it is."
      - alert: GlasslogEvidence
        expr: glasslog_evidence == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.accused }} broke the rules: {{ $labels.fault }}"
          next: "Call that institute: its key may be stolen. The alert stays, so silence it afterwards."
      - alert: GlasslogNotReady
        expr: glasslog_ready == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          next: "Read glasslog node status."
      - alert: GlasslogNotVoting
        expr: glasslog_voting == 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "The validator {{ $labels.instance }} does not vote"
          next: "Read glasslog node status, and after lost state glasslog node recover. Mend it soon: one more that fails may stop the log."
      - alert: GlasslogNoSpareValidator
        expr: glasslog_validators_spare < 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "One more validator that fails stops the log, or too many failed already"
          next: "glasslog node status names those that are missing: call their institutes."
      - alert: GlasslogStandstill
        expr: glasslog_standstill_seconds > 60
        labels: {severity: page}
        annotations:
          summary: "Submissions do not become final at {{ $labels.instance }}"
          next: "Read glasslog node status."
      - alert: GlasslogStuckBehind
        expr: glasslog_lag_heights > 0 and delta(glasslog_finalized_height[10m]) == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has stopped following the others"
          next: "Restart the node."
      - alert: GlasslogDiskLow
        expr: glasslog_disk_free_bytes < 10e9
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanize1024 }}B are left for the store of {{ $labels.instance }}"
          next: "Free space: on a full disk the node stops."
      - alert: GlasslogDiskFullSoon
        expr: glasslog_disk_full_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }} if the log goes on growing so"
          next: "Order a larger disk, and move the store to it."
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
          summary: "{{ $labels.instance }} starts again and again"
          next: "Read the last lines of its log."
