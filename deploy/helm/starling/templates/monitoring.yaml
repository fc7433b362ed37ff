{{- $labels := merge (include "starling.labels" . | fromYaml) .Values.monitoring.labels }}
{{- with .Values.monitoring.secretName }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $.Release.Name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "starling.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      scheme: https
      tlsConfig:
        serverName: {{ include "starling.domain" $ }}
        ca:
          secret: { name: {{ $.Values.tlsSecretName }}, key: ca.crt }
      basicAuth:
        username: { name: {{ . }}, key: user }
        password: { name: {{ . }}, key: password }
      relabelings:
        # The name by which the rules know the job.
        - { action: replace, targetLabel: job, replacement: starling }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- with .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $.Release.Name }}
  labels: {{ toJson $labels }}
spec: {{- . | nindent 2 }}
{{- end }}
{{- with .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-dashboard
  labels: {{ merge (dict "grafana_dashboard" "1") $labels | toJson }}
data:
  starling.json: {{ toJson . }}
{{- end }}
