# A stopped cluster whose last volume is recovered. Its monitor logs in.
stopped: true
partition: 2
auth: {existingSecret: firemq}
maintenance: {pod: firemq-2, command: cluster recover}
metrics: {podMonitor: {enabled: true, existingSecret: monitor}}
networkPolicy:
  metrics: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
