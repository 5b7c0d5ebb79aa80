# A standalone broker that is backed up continuously, and restores an empty volume.
mode: standalone
replicas: 1
auth: {existingSecret: firemq}
bucket:
  url: s3://acme/mq
  interval: 5s
  keep: 48h
  endpoint: https://store.invalid:9000
  region: eu-west-1
  kmsKey: alias/mq
  caSecret: store-ca
  existingSecret: store
restore: {url: "s3://acme/mq", takeOver: true, ifEmpty: true}
extraEnv: [{name: NO_PROXY, value: store.invalid}, {name: FIREMQ_LOG_LEVEL, value: warn}]
