{{/* The server.properties of the brokers. */}}
{{- define "verdict.properties" -}}
{{- $host := printf "${env:POD_NAME}.%s" (include "verdict.domain" .) -}}
{{- $plain := "org.apache.kafka.common.security.plain.PlainLoginModule required" -}}
{{- $brokers := include "verdict.brokerListeners" . | fromYaml -}}
{{- $keys := include "verdict.passwordKeys" . | splitList " " -}}
config.providers=env,dir
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
node.id=${env:POD_INDEX}
log.dirs=/data/verdict
verdict.http.listen=[::]:9404
{{- if .Values.rackFromZone }}
broker.rack=${env:POD_ZONE}
{{- end }}
{{- if .Values.bucket.url }}
verdict.bucket={{ .Values.bucket.url }}
{{- with .Values.bucket.journalUrl }}
verdict.bucket.journal={{ . }}
{{- end }}
listeners=CLIENTS://:9092{{ range $brokers.all }},{{ .name }}://:{{ .port }}{{ end }}
advertised.listeners=CLIENTS://{{ $host }}:9092{{ range $brokers.all }},{{ .name }}://{{ $host }}:{{ .port }}{{ end }}
listener.security.protocol.map=CLIENTS:{{ include "verdict.clientProtocol" . }}
    {{- range $brokers.all }},\
    {{ .name }}:{{ .protocol }}
    {{- end }}
inter.broker.listener.name={{ $brokers.used }}
sasl.mechanism.inter.broker.protocol=PLAIN
{{- range $brokers.all }}
listener.name.{{ lower .name }}.sasl.enabled.mechanisms=PLAIN
listener.name.{{ lower .name }}.plain.sasl.jaas.config={{ $plain }} \
    username="{{ include "verdict.brokerUser" (first $keys) }}" password="${env:INTER_BROKER_PASSWORD}"
    {{- range $index, $key := $keys }} \
    user_{{ include "verdict.brokerUser" $key }}="${env:INTER_BROKER_PASSWORD{{ with $index }}_{{ . }}{{ end }}}"
    {{- end }};
{{- end }}
{{- else }}
listeners=CLIENTS://:9092
advertised.listeners=CLIENTS://{{ $host }}:9092
listener.security.protocol.map=CLIENTS:{{ include "verdict.clientProtocol" . }}
{{- end }}
{{- if .Values.tls.existingSecret }}
ssl.keystore.type=PEM
{{- if .Values.tls.combinedKey }}
ssl.keystore.location=/etc/kafka/secrets/{{ .Values.tls.combinedKey }}
{{- else }}
ssl.keystore.key=${dir:/etc/kafka/secrets:tls.key}
ssl.keystore.certificate.chain=${dir:/etc/kafka/secrets:tls.crt}
{{- end }}
{{- if .Values.bucket.url }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/kafka/secrets/ca.crt
{{- end }}
{{- end }}
{{- if .Values.sasl.existingSecret }}
listener.name.clients.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.clients.plain.sasl.jaas.config={{ $plain }}
    {{- range $index, $user := .Values.sasl.users }} \
    user_{{ $user }}="${env:SASL_PASSWORD_{{ $index }}}"
    {{- end }};
{{- end }}
{{- with .Values.sasl.superUsers }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{{ join ";User:" . }}{{ if $.Values.bucket.url }}{{ range $keys }};User:{{ include "verdict.brokerUser" . }}{{ end }}{{ end }}
{{- end }}
{{- /* Helm reads every number as a float. toJson prints it without an exponent. */}}
{{- range $name, $value := .Values.config }}
{{ $name }}={{ ternary $value (toJson $value) (kindIs "string" $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}
