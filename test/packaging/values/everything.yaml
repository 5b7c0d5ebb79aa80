# A cluster with every feature of the chart.
image: {repository: "registry.example.com:5000/firemq", tag: v1, pullPolicy: Always, pullSecrets: [registry]}
auth: {existingSecret: firemq}
listeners:
  amqps: true
  fmq1s: true
  https: true
  mqtt: true
  mqtts: true
  web-mqtt: true
  web-mqtts: true
  stomp: true
  stomps: true
  web-stomp: true
  web-stomps: true
  stream: true
  streams: true
  kafka: true
  kafkas: true
tls: {existingSecret: certificate}
config:
  limits: {connections: 2000000}
  listeners: {ws_origins: ["https://app.example.com"]}
  tracing: {sample_ratio: 0.5}
  kafka: {auto_create: false}
rabbitmqConf: |
  heartbeat = 17
advancedConfig: |
  [{rabbit, [{channel_max, 77}]}].
definitions: {existingConfigMap: topology, key: shop.json}
service: {type: NodePort, annotations: {example.com/team: shop}}
external:
  listeners: [amqps, kafkas, streams]
  host: "{pod}.mq.example.com"
  annotations: {external-dns.alpha.kubernetes.io/hostname: "{pod}.mq.example.com"}
  sourceRanges: [192.0.2.0/24]
networkPolicy:
  clients: [{podSelector: {matchLabels: {team: shop}}}]
  metrics: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
metrics:
  enabled: true
  podMonitor: {enabled: true, interval: 30s, labels: {release: prometheus}}
  prometheusRule: {enabled: true, labels: {release: prometheus}, disabledAlerts: [FireMQQueueGrows]}
persistence: {size: 20Gi, storageClass: fast}
backup: {enabled: true, storageClass: slow}
spread: {nodes: preferred, zones: required}
podAnnotations: {example.com/team: shop}
podLabels: {team: shop}
nodeSelector: {kubernetes.io/arch: arm64}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
extraEnv: [{name: FIREMQ_LOG_LEVEL, value: warn}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
