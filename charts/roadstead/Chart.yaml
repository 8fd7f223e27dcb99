apiVersion: v2
name: roadstead
description: The controllers of a Roadstead cluster and, optionally, an agent on every node
type: application
# The chart version; increase it with every change to the chart.
version: 1.0.0
# The Roadstead version, and the default image tag.
appVersion: "1.0.0"
kubeVersion: ">=1.27.0-0"
keywords: [containers, orchestration, raft]
