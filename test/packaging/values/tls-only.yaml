# A standalone broker without a plaintext listener, with client certificates and one load balancer.
mode: standalone
replicas: 1
auth: {existingSecret: firemq}
listeners: {amqp: false, fmq1: false, http: false, amqps: true, https: true, kafkas: true}
tls: {existingSecret: certificate, clientCASecret: certificate}
config: {tls: {https_client_auth: optional}}
definitions: {existingSecret: topology, key: shop.json}
external: {listeners: [kafkas], host: mq.example.com}
networkPolicy: {enabled: false}
backup: {enabled: true, existingSecret: firemq}
