# A three-node cluster. See docs/install.md.
# Ports are published on loopback only. Set a user and a password before you change that.
name: firemq-cluster

x-node: &node
  image: firemq
  pull_policy: never
  init: true
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    FIREMQ_CLUSTER_LISTEN: ":25672"
    FIREMQ_CLUSTER_PEERS: a=a:25672,b=b:25672,c=c:25672
    FIREMQ_CLUSTER_SECRET_FILE: /run/secrets/cluster
    FIREMQ_DEFAULT_USER: ${FIREMQ_DEFAULT_USER:-guest}
    FIREMQ_DEFAULT_PASS: ${FIREMQ_DEFAULT_PASS:-guest}
  secrets:
    - {source: cluster, target: cluster, uid: "65532", gid: "65532"}
  healthcheck:
    test: [CMD, firemq, cluster, status, --data, /data]
    interval: 5s
    start_period: 5m

# Formation needs all three nodes, so none may wait for another one to become healthy.
services:
  a:
    <<: *node
    command: [--node-name, a]
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:5673:5673", "127.0.0.1:15672:15672"]
    volumes: ["data-a:/data"]
  b:
    <<: *node
    command: [--node-name, b]
    ports: ["127.0.0.1:5682:5672", "127.0.0.1:5683:5673", "127.0.0.1:15682:15672"]
    volumes: ["data-b:/data"]
  c:
    <<: *node
    command: [--node-name, c]
    ports: ["127.0.0.1:5692:5672", "127.0.0.1:5693:5673", "127.0.0.1:15692:15672"]
    volumes: ["data-c:/data"]

secrets:
  cluster:
    environment: CLUSTER_SECRET

volumes:
  data-a:
  data-b:
  data-c:
