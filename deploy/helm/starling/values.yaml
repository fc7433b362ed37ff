# One release is one datacenter, or a part of one: docs/operating/kubernetes.md.

image:
  # Where you have pushed the image. Required.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The same in all releases of one cluster.
clusterId: starling
datacenter: dc1

# The pods are numbered from firstId on, and each number is a node's id. No two releases of a cluster
# may overlap, and an id that has left cannot return.
firstId: 1
replicas: 3

# How many of the first pods found the cluster together; all others join it. It is 0 in every release
# but the first. Later it can be set to 0, and to nothing else. With more than one, installing runs
# `starling init` in a Job. `helm template` always renders that Job: if you deploy its output, set
# this to 0 once the cluster runs.
founders: 3

# Redis addresses of members in other releases, to join through. This release's pods are always tried.
seeds: []

# The cluster's DNS suffix. Pods are reached as POD.RELEASE.NAMESPACE.svc.<clusterDomain>, also from
# other datacenters.
clusterDomain: cluster.local

# A Secret with the keys `cluster-secret` and `password`.
secretName: starling
# A Secret with the keys `ca.crt`, `tls.crt` and `tls.key`, as cert-manager writes it.
tlsSecretName: starling-tls

# Further keys of docs/settings.md, such as `flush: periodic`. The probes present no certificate, so
# `tls_clients` must stay "on".
settings: {}

# A pod gets clients while this passes. With /health/serving one that cannot write gets none, not even
# for reads; /health/serving/db0 judges one keyspace, and /health/ready ignores writes.
readinessPath: /health/serving

storage:
  size: 20Gi
  # By default the cluster's.
  className: ""

# The store takes a third of the memory limit.
resources:
  requests: { cpu: 500m, memory: 2Gi }
  limits: { memory: 2Gi }

# "required": no two pods of a cluster share a machine. "preferred": they do if there is no other way.
antiAffinity: required
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}

monitoring:
  # A Secret with the keys `user` and `password`. With it there is a PodMonitor.
  secretName: ""
  # For a PrometheusRule: --set-file monitoring.rules=deploy/alerts/starling.rules.yml
  rules: ""
  # For Grafana's sidecar: --set-file monitoring.dashboard=deploy/grafana/starling.json
  dashboard: ""
  # The labels by which your Prometheus selects these objects.
  labels: {}
