apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "starling.selector" . | nindent 4 }}
  ports:
    - { name: redis, port: 7001 }
    - { name: sentinel, port: 11001 }
    - { name: cluster, port: 12001 }
    - { name: http, port: 8001 }
    - { name: peers, port: 9001 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-clients
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  selector: {{- include "starling.selector" . | nindent 4 }}
  ports:
    - { name: redis, port: 7001 }
    - { name: sentinel, port: 11001 }
    - { name: cluster, port: 12001 }
    - { name: http, port: 8001 }
