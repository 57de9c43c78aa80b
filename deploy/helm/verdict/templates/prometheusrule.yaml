{{- if .Values.prometheusRule.enabled }}
{{- $selector := printf "namespace=%q, job=\"%s-headless\"" .Release.Namespace (include "verdict.fullname" .) }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "verdict.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "verdict.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | replace "$SELECTOR" $selector | trim | nindent 2 }}
{{- end }}
