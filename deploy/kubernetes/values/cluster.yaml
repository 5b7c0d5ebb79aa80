# The chart's values for ../cluster.yaml.
image: {repository: firemq, tag: latest}
auth: {existingSecret: firemq, loopbackUsers: []}
sharedConfig: true # a ConfigMap is easier to edit by hand
