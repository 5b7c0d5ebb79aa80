# The manual explains these values: https://github.com/firemq/firemq/blob/main/docs/kubernetes.md

image:
  repository: ghcr.io/firemq/firemq
  tag: "" # empty for the chart's version
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

# "cluster" replicates all data to every pod. "standalone" is one pod without a Raft log.
mode: cluster
replicas: 3
stopped: false # stop all pods, but keep their volumes and load balancers
partition: 0 # an upgrade replaces only the pods from this ordinal on

auth:
  # A Secret with the keys username, password and, for a cluster, cluster-secret. If it is empty,
  # "helm install" generates one. Tools that render without a cluster, such as Argo CD, must set it.
  existingSecret: ""
  loopbackUsers: [guest] # users that cannot log in over the network

# The TLS listeners, whose names end in "s", need tls.existingSecret.
listeners:
  amqp: true # 5672
  amqps: false # 5671
  fmq1: true # 5673
  fmq1s: false # 5674
  http: true # 15672
  https: false # 15671
  mqtt: false # 1883
  mqtts: false # 8883
  web-mqtt: false # 15675
  web-mqtts: false # 15676
  stomp: false # 61613
  stomps: false # 61614
  web-stomp: false # 15674
  web-stomps: false # 15673
  stream: false # 5552
  streams: false # 5551
  kafka: false # 9092
  kafkas: false # 9093

tls:
  existingSecret: "" # with the keys tls.crt and tls.key
  clientCASecret: "" # with the key ca.crt; enables mutual TLS

# The sections and keys of firemq.toml. Pass secret settings in extraEnv.
config:
  limits:
    memory: 70%
  log:
    format: json

# The text of a rabbitmq.conf and of an advanced.config.
rabbitmqConf: ""
advancedConfig: ""

# Keep the three files in one ConfigMap instead of each pod's annotations. A pod that restarts then
# reads the new files, even if the rollout has stopped because they are invalid.
sharedConfig: false

# Definitions to import, from either a Secret or a ConfigMap.
definitions:
  existingSecret: ""
  existingConfigMap: ""
  key: definitions.json

service:
  type: ClusterIP
  annotations: {}
  # Standalone only: one headless Service, as in deploy/kubernetes/firemq.yaml. It cannot be changed
  # later, and rules out a switch to a cluster.
  single: false

# Load balancers for clients outside Kubernetes.
external:
  listeners: [] # such as [amqps, kafkas, streams]
  # The name that stream and Kafka clients are told to use. With {pod}, as in
  # "{pod}.mq.example.com", each pod gets a load balancer. Otherwise all pods share one.
  host: ""
  annotations: {} # {pod} is replaced here too
  sourceRanges: []

networkPolicy:
  enabled: true
  clients: [] # NetworkPolicy peers that may use the listeners; empty for all
  metrics: [] # NetworkPolicy peers that may scrape port 15692

metrics:
  enabled: false # serve /metrics on port 15692 without a login
  podMonitor:
    enabled: false
    interval: 15s
    existingSecret: "" # the username and password of a monitoring user, in place of metrics.enabled
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    disabledAlerts: []

persistence:
  size: 10Gi
  storageClass: "" # empty for the default class

backup:
  enabled: false
  schedule: "0 3 * * *"
  keep: 7
  timeoutSeconds: 3600
  existingSecret: "" # an administrator's username and password; empty for the broker's Secret
  existingClaim: "" # empty to create a claim that outlives the release
  size: 80Gi # room for keep + 1 archives
  storageClass: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

# Continuous backup to object storage.
bucket:
  url: "" # s3://BUCKET/PREFIX, or file:///PATH on a volume in extraVolumes that all pods share
  interval: "" # between restore points; empty for 10s
  keep: "" # how far back a restore can go; empty for 24h
  cache: "" # memory for reading offloaded streams; empty for 64MiB
  endpoint: "" # empty for Amazon S3
  region: ""
  kmsKey: ""
  caSecret: "" # with the key ca.crt, for the endpoint
  existingSecret: "" # with the keys access-key and secret-key
  role: false # use IRSA, EKS Pod Identity or the instance role in place of existingSecret
  existingServiceAccount: "" # for the role; empty to create one
  serviceAccountAnnotations: {} # such as eks.amazonaws.com/role-arn

restore:
  archive: "" # a file on the backup volume to restore into the first pod's volume
  url: "" # a bucket to restore in place of an archive, with the credentials in "bucket"
  takeOver: false # continue that backup, whose earlier points then expire; false for a drill
  discardOffloaded: false # with takeOver: give up the offloaded messages that the selected point lacks
  at: "" # such as "2027-01-05T09:30:00Z"; empty for the newest restore point
  writer: "" # selects the history if two brokers have written to the prefix
  ifEmpty: false # standalone only: restore whenever the pod starts with an empty volume, not in a job

# Runs a command on the volume of one pod, while the release is stopped.
maintenance:
  pod: "" # such as firemq-2
  command: "" # "cluster recover", "cluster init", "repair" or "doctor", with any flags

resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 512Mi}

# How the pods of a cluster are spread. "required" leaves a pod pending rather than break the rule.
spread:
  nodes: required
  zones: preferred

startupTimeoutSeconds: 600 # for the recovery of a large backlog
preStopTimeoutSeconds: 604800 # a week, for the other pods to form an up-to-date majority

podSecurityContext:
  runAsNonRoot: true
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
