{{- include "verdict.validate" . -}}
{{- $name := include "verdict.fullname" . -}}
{{- $pause := dig "minReadySeconds" 30 .Values.AsMap | int -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # Brokers can start in any order. A rolling update still replaces one broker at a time.
  podManagementPolicy: Parallel
  {{- if .Values.bucket.url }}
  minReadySeconds: {{ $pause }}
  {{- end }}
  selector:
    matchLabels: {{- include "verdict.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "verdict.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- /* As a spread constraint, this would disable the one below on nodes without a zone. */}}
      {{- if and .Values.bucket.url (not .Values.affinity) }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{- include "verdict.selectorLabels" . | nindent 20 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "verdict.selectorLabels" . | nindent 14 }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: verdict
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            {{- if .Values.rackFromZone }}
            - name: POD_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- if .Values.bucket.url }}
            {{- range $index, $key := include "verdict.passwordKeys" . | splitList " " }}
            - name: INTER_BROKER_PASSWORD{{ with $index }}_{{ . }}{{ end }}
              valueFrom:
                secretKeyRef:
                  name: {{ $.Values.interBroker.existingSecret | default (printf "%s-inter-broker" $name) | quote }}
                  key: {{ $key | quote }}
            {{- end }}
            {{- end }}
            {{- range $index, $user := .Values.sasl.users }}
            - name: SASL_PASSWORD_{{ $index }}
              valueFrom:
                secretKeyRef:
                  name: {{ $.Values.sasl.existingSecret | quote }}
                  key: {{ $user | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.bucket.existingSecret }}
          envFrom:
            - secretRef: {name: {{ . | quote }}}
          {{- end }}
          ports:
            - {name: clients, containerPort: 9092}
            {{- if .Values.bucket.url }}
            {{- range (include "verdict.brokerListeners" . | fromYaml).all }}
            - {name: {{ lower .name | replace "_" "-" }}, containerPort: {{ .port }}}
            {{- end }}
            {{- end }}
            - {name: http, containerPort: 9404}
          # /live succeeds during recovery and while the bucket is unreachable. A restart would help with neither.
          # It fails after a storage failure, which only a restart cures.
          startupProbe:
            httpGet: {path: /live, port: http}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /live, port: http}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http}
            {{- if and (gt (int .Values.replicaCount) 1) (semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version) }}
            # Before Kubernetes 1.34, a rolling update ignores minReadySeconds if podManagementPolicy is Parallel.
            initialDelaySeconds: {{ $pause }}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 6
            failureThreshold: 2
          {{- $cache := dict }}
          {{- if and (not (include "verdict.hasClaim" .)) (not (dig "limits" "ephemeral-storage" "" .Values.resources)) }}
          {{- $cache = dict "requests" (dict "ephemeral-storage" "5Gi") }}
          {{- end }}
          resources: {{- merge (deepCopy .Values.resources) $cache | toYaml | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/verdict, readOnly: true}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ include "verdict.configName" . }}}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ . | quote }}}
        {{- end }}
        {{- if not (include "verdict.hasClaim" .) }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if include "verdict.hasClaim" . }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}
  {{- end }}
