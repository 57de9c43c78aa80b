# Three brokers over an S3 server, with TLS, SASL and ACLs.
replicaCount: 3
rackFromZone: true
bucket:
  url: s3://verdict/chart
  existingSecret: verdict-bucket
extraEnv:
  - {name: AWS_REGION, value: us-east-1}
  - {name: AWS_ENDPOINT, value: "http://s3:8333"}
  - {name: AWS_ALLOW_HTTP, value: "true"}
tls:
  existingSecret: verdict-tls
sasl:
  existingSecret: verdict-users
  users: [admin, shop]
  superUsers: [admin]
config:
  num.partitions: 3
serviceMonitor:
  enabled: true
prometheusRule:
  enabled: true
