# A standalone broker with TLS and a certificate that is renewed without a restart.
tls:
  existingSecret: verdict-tls
  combinedKey: tls-combined.pem
persistence:
  storageClass: fast
config:
  num.partitions: 3
  log.retention.ms: 2592000000
serviceMonitor:
  enabled: true
prometheusRule:
  enabled: true
