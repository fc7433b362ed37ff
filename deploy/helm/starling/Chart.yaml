apiVersion: v2
name: starling
description: One datacenter of Starling, a replicated database for Redis clients
type: application
version: 0.2.0
appVersion: 0.2.0
# A pod's index is its node's id, which needs `spec.ordinals`.
kubeVersion: ">=1.31.0-0"
