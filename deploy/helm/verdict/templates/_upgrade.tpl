{{/*
What the release has in Kubernetes now, as YAML. `helm template` finds nothing.
  statefulSet: its spec. It is empty after `kubectl delete --cascade=orphan`, which leaves the pods.
  hasPods: whether brokers run or are about to.
  configMaps: those that the StatefulSet or one of its pods mounts, by name.
*/}}
{{- define "verdict.deployed" -}}
{{- $name := include "verdict.fullname" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" dict }}
{{- $pods := list }}
{{- range until (max .Values.replicaCount ($set.replicas | default 0) | int) }}
{{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}
{{- $pods = append $pods . }}
{{- end }}
{{- end }}
{{- $configMaps := dict }}
{{- range append $pods $set.template | compact }}
{{- range .spec.volumes }}
{{- if and (eq .name "config") .configMap }}
{{- $config := lookup "v1" "ConfigMap" $.Release.Namespace .configMap.name }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $config) $.Release.Name }}
{{- $_ := set $configMaps .configMap.name $config }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- dict "statefulSet" $set "hasPods" (not (empty (or $set.replicas $pods))) "configMaps" $configMaps | toYaml }}
{{- end }}

{{/* A URL without the option `durability`, on which the brokers of a cluster need not agree. */}}
{{- define "verdict.bucketIdentity" -}}
{{ regexReplaceAll "([?&])durability=[^&]*&?" . "${1}" | trimAll "?&" }}
{{- end }}

{{/* Rejects an upgrade that Kubernetes cannot apply, or that would split the cluster. */}}
{{- define "verdict.validateUpgrade" -}}
{{- $deployed := include "verdict.deployed" . | fromYaml }}
{{- range $deployed.configMaps }}
{{- $url := dig "data" "server.properties" "" . | regexFind "(?m)^verdict\\.bucket=.*$" | trimPrefix "verdict.bucket=" }}
{{- if ne (empty $url) (empty $.Values.bucket.url) }}
{{- fail "an upgrade cannot set or unset bucket.url; install a new release instead" }}
{{- end }}
{{- /* During a rolling update, one Service would lead to two clusters. */}}
{{- if and $deployed.hasPods (ne (include "verdict.bucketIdentity" $url) (include "verdict.bucketIdentity" $.Values.bucket.url)) }}
{{- fail "bucket.url cannot change while brokers run, except for its option durability; scale the StatefulSet to 0 first, and wait until its pods are gone" }}
{{- end }}
{{- end }}
{{- /* Kubernetes rejects this change of the StatefulSet, but only after Helm has applied other resources. */}}
{{- with $deployed.statefulSet }}
{{- if and (include "verdict.hasClaim" $) (not .volumeClaimTemplates) }}
{{- fail (printf "the brokers need a volume to notice that PostgreSQL has lost acknowledged writes, but a StatefulSet cannot gain one. To add it, run `kubectl delete statefulset %[1]s --cascade=orphan`, upgrade, and then run `kubectl delete pod` for one pod at a time, in ascending order from %[1]s-0 (see docs/manual/containers.md). To continue without it, set persistence.evidence=false" (include "verdict.fullname" $)) }}
{{- end }}
{{- if and .volumeClaimTemplates (not (include "verdict.hasClaim" $)) }}
{{- fail (printf "a StatefulSet cannot lose its volume; set persistence.evidence=true, or first run `kubectl delete statefulset %s --cascade=orphan`" (include "verdict.fullname" $)) }}
{{- end }}
{{- end }}
{{- end }}
