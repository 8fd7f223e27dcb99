# Prometheus alert rules for Roadstead. The names of its scrape jobs must begin with "roadstead".
groups:
  - name: roadstead
    rules:
      # All that `ctl status` finds. Without the leader's own labels, so that an election does not end the alert.
      - alert: RoadsteadCheckFailing
        expr: max without (instance, pod, silenced) (roadstead_finding{severity!="info", silenced="false"})
        for: 1m
        keep_firing_for: 1m
        annotations:
          summary: "The check {{ $labels.check }} fails for {{ $labels.object_type }} {{ $labels.object }}."
          description: Run `ctl status` for the cause and the command that helps.

      - alert: RoadsteadTargetDown
        expr: up{job=~"roadstead.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.job }} at {{ $labels.instance }}."

      - alert: RoadsteadNoLeader
        expr: max without (instance, pod) (roadstead_controller_has_leader or up{job=~"roadstead-controller.*"} * 0) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No controller reports a leader. Tasks keep running, but nothing is deployed or rescheduled.

      - alert: RoadsteadFrequentElections
        expr: max without (instance, pod) (changes(roadstead_raft_term[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The controllers held more than 4 elections in 15 minutes. Check their network and disks.

      - alert: RoadsteadSlowDisk
        expr: histogram_quantile(0.9, rate(roadstead_raft_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The controller at {{ $labels.instance }} often needs over 0.5 s to sync its Raft log."

      - alert: RoadsteadAgentDisconnected
        expr: roadstead_agent_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent at {{ $labels.instance }} reaches no controller. Its log says why."

      - alert: RoadsteadDiskFillingUp
        expr: >-
          roadstead_agent_disk_free_bytes / roadstead_agent_disk_size_bytes < 0.25
          and predict_linear(roadstead_agent_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At this rate the disk of the agent at {{ $labels.instance }} is full within a day."

      - alert: RoadsteadVolumeAlmostFull
        expr: roadstead_volume_used_bytes / roadstead_volume_size_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} is {{ $value | humanizePercentage }} full."

      - alert: RoadsteadContainerNearMemoryLimit
        expr: container_memory_rss{job=~"roadstead.*"} / (container_spec_memory_limit_bytes > 0) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Container {{ $labels.name }} uses {{ $value | humanizePercentage }} of its memory limit."
