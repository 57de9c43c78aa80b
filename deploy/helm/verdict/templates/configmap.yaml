{{- /*
Each configuration has a ConfigMap of its own. The kubelet would copy a change into running pods, where a restarted
container would combine it with the old environment variables, and give users each other's passwords.
*/ -}}
{{- $name := include "verdict.configName" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations:
    # Argo CD has no `lookup`. This makes it keep the previous ConfigMap until the rollout has ended.
    argocd.argoproj.io/sync-options: PruneLast=true
immutable: true
data:
  server.properties: | {{- include "verdict.properties" . | nindent 4 }}
{{- /* Helm would delete these before their pods are replaced. The first upgrade that finds one unused deletes it. */}}
{{- range $other, $config := omit (include "verdict.deployed" . | fromYaml).configMaps $name }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $other }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "verdict.labels" $ | nindent 4 }}
{{ pick $config "immutable" "data" | toYaml }}
{{- end }}
