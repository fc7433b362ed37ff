{{- include "starling.checkFounders" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
  annotations:
    starling/founders: {{ .Values.founders | quote }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  ordinals: { start: {{ .Values.firstId }} }
  # The founders wait for each other. Upgrades still take one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "starling.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "starling.selector" . | nindent 8 }}
        starling/cluster: {{ sha256sum .Values.clusterId | trunc 16 | quote }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "starling.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          {{- $cluster := dict "starling/cluster" (sha256sum .Values.clusterId | trunc 16) }}
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $cluster) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 100, podAffinityTerm: {{ toJson $term }} }
          {{- end }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      containers:
        - name: starling
          {{- include "starling.container" . | nindent 10 }}
          args: {{- include "starling.arguments" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_INDEX
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            # For `kubectl exec POD -- starling status`.
            - { name: STARLING_NODE, value: "$(POD_NAME).{{ include "starling.domain" . }}:7001" }
            - { name: STARLING_TLS_CA, value: /etc/starling/tls/ca.crt }
            - { name: STARLING_PASSWORD_FILE, value: /etc/starling/secret/password }
          ports:
            - { name: redis, containerPort: 7001 }
            - { name: sentinel, containerPort: 11001 }
            - { name: cluster, containerPort: 12001 }
            - { name: http, containerPort: 8001 }
            - { name: peers, containerPort: 9001 }
          # A pod may wait to be admitted, or replay its log.
          startupProbe:
            httpGet: { path: /health/live, port: http, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /health/live, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: {{ .Values.readinessPath }}, port: http, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # Until the service sends no new clients here.
            preStop: { sleep: { seconds: 5 } }
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/starling }
            - { name: secret, mountPath: /etc/starling/secret, readOnly: true }
            - { name: tls, mountPath: /etc/starling/tls, readOnly: true }
      volumes:
        - name: secret
          secret: { secretName: {{ .Values.secretName }}, defaultMode: 0440 }
        - name: tls
          secret: { secretName: {{ .Values.tlsSecretName }}, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
