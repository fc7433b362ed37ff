# A cluster of three nodes in one Kubernetes cluster, one datacenter. Apply it after making the
# secrets that it mounts; docs/operating/deploying.md says how.
apiVersion: v1
kind: Service
metadata:
  name: starling
  labels: { app: starling }
spec:
  clusterIP: None
  # Nodes find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: starling }
  ports:
    - { name: redis, port: 7001 }
    - { name: http, port: 8001 }
    - { name: peers, port: 9001 }
---
apiVersion: v1
kind: Service
metadata:
  name: starling-clients
  labels: { app: starling }
spec:
  selector: { app: starling }
  ports:
    - { name: redis, port: 7001 }
    - { name: http, port: 8001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: starling
spec:
  # A quorum needs two of three copies.
  maxUnavailable: 1
  selector:
    matchLabels: { app: starling }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: starling
data:
  starling.toml: |
    cluster_id = "kubernetes"
    cluster_secret_file = "/etc/starling/secret/cluster-secret"
    password_file = "/etc/starling/secret/password"
    tls_ca = "/etc/starling/tls/ca.crt"
    tls_certificate = "/etc/starling/tls/tls.crt"
    tls_key = "/etc/starling/tls/tls.key"
    data_directory = "/var/lib/starling/data"
    redis_address = "0.0.0.0:7001"
    http_address = "0.0.0.0:8001"
    peer_address = "0.0.0.0:9001"
    log_format = "json"

    [[members]]
    id = 1
    datacenter = "dc1"
    rack = "starling-0"
    redis = "starling-0.starling:7001"
    peers = "starling-0.starling:9001"
    http = "starling-0.starling:8001"

    [[members]]
    id = 2
    datacenter = "dc1"
    rack = "starling-1"
    redis = "starling-1.starling:7001"
    peers = "starling-1.starling:9001"
    http = "starling-1.starling:8001"

    [[members]]
    id = 3
    datacenter = "dc1"
    rack = "starling-2"
    redis = "starling-2.starling:7001"
    peers = "starling-2.starling:9001"
    http = "starling-2.starling:8001"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: starling
  labels: { app: starling }
spec:
  serviceName: starling
  replicas: 3
  # Start pods in parallel: nodes wait for links to each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: starling }
  template:
    metadata:
      labels: { app: starling }
    spec:
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: starling }
      containers:
        - name: starling
          image: starling
          # Pod starling-0 is node 1, and so on.
          command: ["/bin/sh", "-c"]
          args:
            - >-
              exec starling serve --config /etc/starling/config/starling.toml
              --node-id "$((${HOSTNAME##*-} + 1))"
          ports:
            - { name: redis, containerPort: 7001 }
            - { name: http, containerPort: 8001 }
            - { name: peers, containerPort: 9001 }
          startupProbe:
            httpGet: { path: /health/live, port: http, scheme: HTTPS }
            periodSeconds: 1
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /health/live, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /health/ready, port: http, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              # Drain clients before the node stops accepting connections.
              exec: { command: ["sleep", "5"] }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/starling }
            - { name: config, mountPath: /etc/starling/config }
            - { name: secret, mountPath: /etc/starling/secret }
            - { name: tls, mountPath: /etc/starling/tls }
      volumes:
        - name: config
          configMap: { name: starling }
        - name: secret
          secret: { secretName: starling, defaultMode: 0440 }
        - name: tls
          secret: { secretName: starling-tls, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
