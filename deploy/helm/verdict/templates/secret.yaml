{{- if and .Values.bucket.url (not .Values.interBroker.existingSecret) }}
{{- $name := printf "%s-inter-broker" (include "verdict.fullname" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
data:
  {{- /* An upgrade keeps the password, so that restarted brokers can connect to the others. */}}
  password: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "password" (randAlphaNum 32 | b64enc) }}
{{- end }}
