apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  # A quorum needs two of three copies.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "starling.selector" . | nindent 6 }}
