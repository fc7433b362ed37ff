{{/* Refuses values with which an empty pod could found a second cluster. */}}
{{- define "starling.checkFounders" -}}
{{- $founders := int .Values.founders }}
{{- if and $founders .Values.seeds }}
{{- fail "a release with seeds joins a cluster that exists: set founders to 0" }}
{{- end }}
{{- if and .Values.replicas (gt $founders (int .Values.replicas)) }}
{{- fail "founders is larger than replicas: set it to replicas for a new cluster, or to 0 for one that exists" }}
{{- end }}
{{- if and (eq $founders 1) (gt (int .Values.replicas) 1) }}
{{- fail "a single founder would serve alone after losing its volume: set founders to 0 once it has started, and add pods after that" }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if ne (int .spec.ordinals.start) (int $.Values.firstId) }}
{{- fail "firstId cannot change" }}
{{- end }}
{{- if and $founders (ne (toString $founders) (get .metadata.annotations "starling/founders")) }}
{{- fail "the cluster is founded: founders can only change to 0" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Flags, not a file: they win over the image's environment, and a change restarts the pods. */}}
{{- define "starling.arguments" -}}
{{- $domain := include "starling.domain" . -}}
- "serve"
- "--node-id=$(POD_INDEX)"
- "--advertised-host=$(POD_NAME).{{ $domain }}"
- "--rack=$(POD_NAME)"
- {{ print "--datacenter=" .Values.datacenter | quote }}
- {{ print "--cluster-id=" .Values.clusterId | quote }}
- "--data-directory=/var/lib/starling/data"
- "--redis-address=0.0.0.0:7001"
- "--sentinel-address=0.0.0.0:11001"
- "--cluster-address=0.0.0.0:12001"
- "--http-address=0.0.0.0:8001"
- "--peer-address=0.0.0.0:9001"
- "--cluster-secret-file=/etc/starling/secret/cluster-secret"
- "--password-file=/etc/starling/secret/password"
- "--tls-ca=/etc/starling/tls/ca.crt"
- "--tls-certificate=/etc/starling/tls/tls.crt"
- "--tls-key=/etc/starling/tls/tls.key"
{{- range until (int .Values.founders) }}
{{- $id := add $.Values.firstId . }}
{{- $pod := printf "%s-%d" $.Release.Name $id }}
{{- $host := printf "%s.%s" $pod $domain }}
- "--members={{ $id }},{{ $.Values.datacenter }},{{ $pod }},{{ $host }}:7001,{{ $host }}:9001,{{ $host }}:8001"
{{- end }}
{{- /* Without seeds, `kubectl scale` cannot grow the cluster of a single founder either. */}}
{{- if ne (int .Values.founders) 1 }}
{{- range append .Values.seeds (print $domain ":7001") }}
- {{ print "--seeds=" . | quote }}
{{- end }}
{{- end }}
{{- range $key, $value := merge (deepCopy .Values.settings) (dict "log_format" "json") }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{- /* As JSON, a large number has no exponent. */}}
- {{ printf "--%s=%s" (replace "_" "-" $key) (kindIs "string" . | ternary . (toJson .)) | quote }}
{{- end }}
{{- end }}
{{- end }}
