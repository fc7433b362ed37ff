apiVersion: v2
name: starling
description: One datacenter of Starling, a replicated database for Redis clients
type: application
version: 0.3.0-dev
appVersion: 0.3.0-dev
# A pod's index is its node's id, which needs `spec.ordinals`.
kubeVersion: ">=1.31.0-0"
