# The chart's values for ../firemq.yaml.
image: {repository: firemq, tag: latest}
auth: {existingSecret: firemq, loopbackUsers: []}
mode: standalone
replicas: 1
service: {single: true}
sharedConfig: true # a ConfigMap is easier to edit by hand
