{{- if dig "networkPolicy" "enabled" false .Values.AsMap }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "verdict.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "verdict.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "verdict.selectorLabels" . | nindent 14 }}
    {{- /* A rule with an empty `from` would allow everyone. */}}
    {{- with .Values.networkPolicy.clientsFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{port: 9092}]
    {{- end }}
    {{- with .Values.networkPolicy.httpFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports: [{port: 9404}]
    {{- end }}
{{- end }}
