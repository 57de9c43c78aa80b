{{/* The limit of 52 characters leaves room for the suffixes that Kubernetes adds to a StatefulSet's name. */}}
{{- define "verdict.fullname" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "verdict.selectorLabels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "verdict.labels" -}}
{{ include "verdict.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "verdict.domain" -}}
{{ include "verdict.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "verdict.clientProtocol" -}}
{{ if .Values.sasl.existingSecret }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "verdict.configName" -}}
{{ include "verdict.fullname" . }}-{{ include "verdict.properties" . | sha256sum | trunc 10 }}
{{- end }}

{{/* Not empty if each pod has a PersistentVolumeClaim. */}}
{{- define "verdict.hasClaim" -}}
{{- $evidence := .Values.persistence.evidence -}}
{{- if not (kindIs "bool" $evidence) }}{{ $evidence = hasPrefix "postgres" .Values.bucket.url }}{{ end -}}
{{ if or (not .Values.bucket.url) $evidence }}true{{ end }}
{{- end }}

{{/* The keys of the brokers' passwords, separated by spaces. A broker logs in with the first. */}}
{{- define "verdict.passwordKeys" -}}
{{ prepend (.Values.interBroker.acceptedKeys | default list) (.Values.interBroker.passwordKey | default "password") | uniq | join " " }}
{{- end }}

{{/* A user has one password, so each key has a user of its own. */}}
{{- define "verdict.brokerUser" -}}
verdict-broker{{ if ne . "password" }}-{{ . }}{{ end }}
{{- end }}

{{/* The listeners for other brokers, and the one that a broker connects to. Old and new pods always share one. */}}
{{- define "verdict.brokerListeners" -}}
{{- $step := int .Values.interBroker.tlsStep -}}
used: {{ if ge $step 2 }}BROKERS_TLS{{ else }}BROKERS{{ end }}
all:
{{- if lt $step 3 }}
  - {name: BROKERS, port: 9093, protocol: {{ if and .Values.tls.existingSecret (eq $step 0) }}SASL_SSL{{ else }}SASL_PLAINTEXT{{ end }}}
{{- end }}
{{- if gt $step 0 }}
  - {name: BROKERS_TLS, port: 9094, protocol: SASL_SSL}
{{- end }}
{{- end }}

{{/* Rejects combinations of values that would lose data or silently disable a security feature. */}}
{{- define "verdict.validate" -}}
{{- if and (gt (int .Values.replicaCount) 1) (not .Values.bucket.url) }}
{{- fail "replicaCount above 1 requires bucket.url, because standalone brokers do not share data" }}
{{- end }}
{{- if and (or .Values.sasl.users .Values.sasl.superUsers) (not .Values.sasl.existingSecret) }}
{{- fail "sasl.users and sasl.superUsers require sasl.existingSecret" }}
{{- end }}
{{- if and .Values.sasl.existingSecret (not .Values.sasl.users) }}
{{- fail "sasl.existingSecret requires at least one name in sasl.users" }}
{{- end }}
{{- if and .Values.interBroker.tlsStep (not .Values.tls.existingSecret) }}
{{- fail "interBroker.tlsStep requires tls.existingSecret" }}
{{- end }}
{{- if and (ne (include "verdict.passwordKeys" .) "password") (not .Values.interBroker.existingSecret) }}
{{- fail "interBroker.passwordKey and interBroker.acceptedKeys require interBroker.existingSecret" }}
{{- end }}
{{- range include "verdict.passwordKeys" . | splitList " " }}
{{- if has (include "verdict.brokerUser" .) $.Values.sasl.users }}
{{- fail (print "sasl.users must not contain " (include "verdict.brokerUser" .) ", which is a name of the brokers") }}
{{- end }}
{{- end }}
{{- range $value, $url := pick .Values.bucket "url" "journalUrl" }}
{{- if and (hasPrefix "postgres" $url) (not (regexMatch "[?&]durability=[^&]" $url)) }}
{{- fail (print "bucket." $value " needs the option durability, such as ?durability=standby. With standby, requests wait while PostgreSQL has no synchronous standby. With any, they continue, and a failover can lose acknowledged records. With storage, records are only as safe as the server's storage. See docs/manual/postgresql.md") }}
{{- end }}
{{- end }}
{{- if and .Values.bucket.journalUrl (not .Values.bucket.url) }}
{{- fail "bucket.journalUrl requires bucket.url" }}
{{- end }}
{{- if and .Values.tls.combinedKey (not .Values.tls.existingSecret) }}
{{- fail "tls.combinedKey requires tls.existingSecret" }}
{{- end }}
{{- include "verdict.validateUpgrade" . }}
{{- end }}
