{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "verdict.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "verdict.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "verdict.selectorLabels" . | nindent 6 }}
  # Only the headless service has this port, so each broker is scraped once.
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
{{- end }}
