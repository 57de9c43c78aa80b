apiVersion: v2
name: verdict
description: A Kafka-compatible broker, standalone on a volume or clustered over an object store
type: application
version: 0.5.0
appVersion: "0.5.0"
# The node id comes from the apps.kubernetes.io/pod-index label, which Kubernetes 1.28 introduced.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming]
