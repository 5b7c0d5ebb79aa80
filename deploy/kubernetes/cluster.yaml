# A three-node FireMQ cluster. See docs/install.md for the image and the Secret that it needs.
apiVersion: v1
kind: Service
metadata:
  name: firemq
spec:
  selector: {app.kubernetes.io/name: firemq}
  ports:
    - {name: amqp, port: 5672}
    - {name: fmq1, port: 5673}
    - {name: http, port: 15672}
---
apiVersion: v1
kind: Service
metadata:
  name: firemq-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must resolve each other before any is ready
  selector: {app.kubernetes.io/name: firemq}
  ports:
    - {name: peer, port: 25672}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: firemq
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: firemq}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: firemq
spec:
  serviceName: firemq-peers
  replicas: 3
  podManagementPolicy: Parallel # formation needs all three nodes
  minReadySeconds: 15
  selector:
    matchLabels: {app.kubernetes.io/name: firemq}
  template:
    metadata:
      labels: {app.kubernetes.io/name: firemq}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their FIREMQ_* variables would look like settings
      terminationGracePeriodSeconds: 150
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: firemq}
      volumes:
        - name: cluster-secret
          secret:
            secretName: firemq
            items: [{key: cluster-secret, path: secret}]
      containers:
        - name: firemq
          image: firemq
          imagePullPolicy: IfNotPresent
          env:
            # These four variables replace RabbitMQ's peer discovery:
            #   RABBITMQ_NODENAME                  FIREMQ_NODE_NAME
            #   the distribution port              FIREMQ_CLUSTER_LISTEN
            #   the Erlang cookie                  FIREMQ_CLUSTER_SECRET_FILE
            #   cluster_formation.k8s.* and .dns.* FIREMQ_CLUSTER_PEERS, with each pod of the headless service
            - name: FIREMQ_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: FIREMQ_CLUSTER_LISTEN, value: ":25672"}
            - {name: FIREMQ_CLUSTER_SECRET_FILE, value: /run/cluster/secret}
            - name: FIREMQ_CLUSTER_PEERS
              value: firemq-0=firemq-0.firemq-peers:25672,firemq-1=firemq-1.firemq-peers:25672,firemq-2=firemq-2.firemq-peers:25672
            - {name: FIREMQ_DATA, value: /data/firemq} # the volume's root belongs to root
            - {name: FIREMQ_MEMORY_LIMIT, value: 70%}
            - {name: FIREMQ_LOG_FORMAT, value: json}
            - name: FIREMQ_DEFAULT_USER
              valueFrom: {secretKeyRef: {name: firemq, key: username}}
            - name: FIREMQ_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: firemq, key: password}}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: fmq1, containerPort: 5673}
            - {name: http, containerPort: 15672}
            - {name: peer, containerPort: 25672}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 300 # recovery of a large backlog
          readinessProbe:
            httpGet: {path: "/healthz?ready", port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop: # wait until the other nodes have an up-to-date majority
              exec:
                command: [firemq, rabbitmq-upgrade, await_online_quorum_plus_one, --timeout, "120"]
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: cluster-secret, mountPath: /run/cluster, readOnly: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
