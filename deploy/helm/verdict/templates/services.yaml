# The bootstrap address. It leads only to brokers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "verdict.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
spec:
  selector: {{- include "verdict.selectorLabels" . | nindent 4 }}
  ports:
    - {name: clients, port: 9092, targetPort: clients}
---
# The advertised addresses. They must resolve while a broker joins the cluster or hands over its partitions.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "verdict.fullname" . }}-headless
  namespace: {{ .Release.Namespace }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "verdict.selectorLabels" . | nindent 4 }}
  ports:
    - {name: clients, port: 9092, targetPort: clients}
    {{- if .Values.bucket.url }}
    {{- range (include "verdict.brokerListeners" . | fromYaml).all }}
    {{- $name := lower .name | replace "_" "-" }}
    - {name: {{ $name }}, port: {{ .port }}, targetPort: {{ $name }}}
    {{- end }}
    {{- end }}
    - {name: http, port: 9404, targetPort: http}
