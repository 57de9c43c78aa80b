# See docs/manual/containers.md for examples.

image:
  repository: localhost/verdict
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
fullnameOverride: ""

# The number of brokers. More than one requires bucket.url.
replicaCount: 1

# The volume for the data directory. A standalone broker always has one.
persistence:
  # Whether each clustered broker has one, instead of an emptyDir. By default it does if bucket.url is a PostgreSQL
  # database, because the volume then holds the evidence with which a broker notices that the database has lost
  # acknowledged writes. Set false to keep an existing release without volumes.
  evidence: null
  size: 20Gi
  # Defaults to the default storage class.
  storageClass: ""

bucket:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or postgres://USER@HOST/DATABASE?durability=VALUE.
  # If set, the brokers form a cluster. A password belongs in existingSecret, because the URL is stored in a ConfigMap.
  url: ""
  # A faster bucket for the journals, usually PostgreSQL. It can be set only when the cluster is created.
  journalUrl: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and PGPASSWORD.
  existingSecret: ""

# The pause of a rolling update of a cluster after each broker is ready. A broker becomes ready when the others
# reach it, but clients may have cached its old address for up to 30 s. Before Kubernetes 1.34, the chart delays the
# readiness probe by this time instead.
minReadySeconds: 30

# Sets broker.rack to the pod's label topology.kubernetes.io/zone, which Kubernetes copies from the node if
# the feature gate PodTopologyLabelsAdmission is on. A pod without the label has no rack.
rackFromZone: false

interBroker:
  # A Secret whose key `password` authenticates the brokers of a cluster to each other. If not set, the
  # chart generates one. Set it if you deploy the output of `helm template`, as Argo CD does, because
  # each rendering generates a different password.
  existingSecret: ""
  # The key of that Secret with which a broker logs in, and other keys whose passwords it accepts. They allow
  # changing the password of a running cluster.
  passwordKey: password
  acceptedKeys: []
  # Goes through 1, 2 and 3 to enable TLS in a running cluster, and then stays 3. Otherwise it stays 0.
  tlsStep: 0

tls:
  # A Secret with the keys tls.key and tls.crt, and for a cluster also ca.crt. If set, all Kafka listeners use TLS.
  existingSecret: ""
  # A key of that Secret that holds both the private key and the certificate chain, such as cert-manager's
  # tls-combined.pem. If set, it replaces tls.key and tls.crt, and a renewal needs no restart.
  combinedKey: ""

sasl:
  # A Secret that maps each name in `users` to its password. If set, clients must authenticate.
  existingSecret: ""
  # The users of the PLAIN mechanism. SCRAM-SHA-512 is also enabled, for users that you create later.
  users: []
  # Users that are allowed every operation. If the list is not empty, all other users need ACLs, and the console
  # needs a login. If it is empty, a broker does not start on data that has ACLs, unless `config` has
  # `authorizer.class.name: ""`.
  superUsers: []

# Broker properties, such as `num.partitions: 3`. They override the properties that the chart sets.
config: {}
# Environment variables, such as AWS_REGION and AWS_ENDPOINT, in the format of a container's `env`.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# Further containers of each pod, such as a sidecar that keeps a PostgreSQL password_file up to date.
extraContainers: []
extraInitContainers: []

# Rejects all connections to the pods, except those between brokers and those listed here. Each list has
# the format of a NetworkPolicy's `from`. An empty list allows nobody.
networkPolicy:
  enabled: false
  # The Kafka clients. By default, these are the pods of the same namespace.
  clientsFrom:
    - podSelector: {}
  # The users of the console and of the metrics, such as Prometheus.
  httpFrom: []

# The broker derives verdict.memory.bytes from the memory limit. A broker without a volume also requests 5Gi of
# ephemeral-storage for its cache, unless you set that here.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# After SIGTERM, a clustered broker hands over its partitions, and a standalone broker writes a checkpoint.
terminationGracePeriodSeconds: 60

# Applies only if there is more than one broker.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# Both resources need the Prometheus Operator. The alert rules select the targets of the ServiceMonitor.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

clusterDomain: cluster.local
# An existing service account, for example one with a cloud role that can access the bucket.
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
nodeSelector: {}
tolerations: []
# By default, the brokers of a cluster prefer different zones.
affinity: {}
