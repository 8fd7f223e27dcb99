# For `promtool test rules`: each rule fires for what is wrong, and not for its healthy neighbour. One value a minute.
rule_files: [../../../../charts/roadstead/files/prometheus-rules.yaml]
tests:
  - name: a finding keeps firing when the leader changes, unless it is silenced
    input_series:
      - series: roadstead_finding{instance="a", check="replicas", severity="critical", object_type="service", object="web", silenced="false"}
        values: 1 1 1 stale
      - series: roadstead_finding{instance="b", check="replicas", severity="critical", object_type="service", object="web", silenced="false"}
        values: _ _ _ _ 1
      - series: roadstead_finding{instance="b", check="disk", severity="warning", object_type="node", object="n", silenced="true"}
        values: 1x4
    alert_rule_test:
      - eval_time: 4m
        alertname: RoadsteadCheckFailing
        exp_alerts:
          - exp_labels: {check: replicas, severity: critical, object_type: service, object: web}
            exp_annotations:
              summary: The check replicas fails for service web.
              description: Run `ctl status` for the cause and the command that helps.

  - name: one controller is lost, then the last
    input_series:
      - {series: 'up{job="roadstead-controller", instance="a"}', values: 0x10}
      - {series: 'up{job="roadstead-controller", instance="b"}', values: 1x5 0x4}
      - {series: 'roadstead_controller_has_leader{job="roadstead-controller", instance="b"}', values: 1x5 stale}
      - {series: 'up{job="other", instance="c"}', values: 0x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RoadsteadTargetDown"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RoadsteadTargetDown"}', value: 2}
          - {labels: '{alertname="RoadsteadNoLeader"}', value: 1}

  - name: thresholds
    input_series:
      - {series: 'roadstead_raft_term{is="bad"}', values: 1+1x70}
      - {series: 'roadstead_raft_term{is="good"}', values: 8x60 9x10}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{is="bad", le="1"}', values: 0+9x70}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{is="bad", le="+Inf"}', values: 0+9x70}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{is="good", le="0.1"}', values: 0+9x70}
      - {series: 'roadstead_raft_fsync_duration_seconds_bucket{is="good", le="+Inf"}', values: 0+9x70}
      - {series: 'roadstead_agent_connected{is="bad"}', values: 0x70}
      - {series: 'roadstead_agent_connected{is="good"}', values: 1x67 0x2}
      - {series: 'roadstead_agent_disk_free_bytes{is="bad"}', values: 200-1x70}
      - {series: 'roadstead_agent_disk_size_bytes{is="bad"}', values: 1000x70}
      - {series: 'roadstead_agent_disk_free_bytes{is="good"}', values: 200x70}
      - {series: 'roadstead_agent_disk_size_bytes{is="good"}', values: 1000x70}
      - {series: 'roadstead_volume_used_bytes{is="bad"}', values: 95x70}
      - {series: 'roadstead_volume_size_bytes{is="bad"}', values: 100x70}
      - {series: 'roadstead_volume_used_bytes{is="good"}', values: 95x70}
      - {series: 'container_memory_rss{job="roadstead-agent", is="bad"}', values: 95x70}
      - {series: 'container_spec_memory_limit_bytes{job="roadstead-agent", is="bad"}', values: 100x70}
      - {series: 'container_memory_rss{job="roadstead-agent", is="good"}', values: 95x70}
      - {series: 'container_spec_memory_limit_bytes{job="roadstead-agent", is="good"}', values: 0x70}
    promql_expr_test:
      - expr: count by (alertname, is) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="RoadsteadFrequentElections", is="bad"}', value: 1}
          - {labels: '{alertname="RoadsteadSlowDisk", is="bad"}', value: 1}
          - {labels: '{alertname="RoadsteadAgentDisconnected", is="bad"}', value: 1}
          - {labels: '{alertname="RoadsteadDiskFillingUp", is="bad"}', value: 1}
          - {labels: '{alertname="RoadsteadVolumeAlmostFull", is="bad"}', value: 1}
          - {labels: '{alertname="RoadsteadContainerNearMemoryLimit", is="bad"}', value: 1}
