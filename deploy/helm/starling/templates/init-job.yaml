{{- /* Not a hook: with --wait, that would wait for the pods, which wait for it. */}}
{{- if and .Release.IsInstall (gt (int .Values.founders) 1) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-init
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      # Not those of the nodes: no service, budget or anti-affinity must select this pod.
      labels:
        app.kubernetes.io/name: starling-init
        app.kubernetes.io/instance: {{ .Release.Name }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      restartPolicy: OnFailure
      {{- include "starling.pod" . | nindent 6 }}
      containers:
        - name: init
          {{- include "starling.container" . | nindent 10 }}
          args: [init, --timeout=10m]
          env:
            - name: STARLING_NODE
              value: {{ .Release.Name }}-{{ int .Values.firstId }}.{{ include "starling.domain" . }}:7001
            - { name: STARLING_TLS_CA, value: /etc/starling/tls/ca.crt }
            - { name: STARLING_PASSWORD_FILE, value: /etc/starling/secret/password }
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 64Mi }
          volumeMounts:
            - { name: secret, mountPath: /etc/starling/secret, readOnly: true }
            - { name: tls, mountPath: /etc/starling/tls, readOnly: true }
      volumes:
        - name: secret
          secret:
            secretName: {{ .Values.secretName }}
            defaultMode: 0440
            items: [{ key: password, path: password }]
        - name: tls
          secret:
            secretName: {{ .Values.tlsSecretName }}
            defaultMode: 0440
            items: [{ key: ca.crt, path: ca.crt }]
{{- end }}
