# Generated from deploy/helm by "make manifests". docs/kubernetes.md names the image and the Secret that it needs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: firemq
  labels:
    app.kubernetes.io/name: firemq
    app.kubernetes.io/instance: "firemq"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: firemq
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 5672
        - port: 5673
        - port: 15672
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: firemq-config
  labels:
    app.kubernetes.io/name: firemq
    app.kubernetes.io/instance: "firemq"
data:
  firemq.toml: |
    # Generated from the chart's value "config".
    [limits]
    memory = "70%"
    [log]
    format = "json"
---
apiVersion: v1
kind: Service
metadata:
  name: firemq
  labels:
    app.kubernetes.io/name: firemq
    app.kubernetes.io/instance: "firemq"
spec:
  type: ClusterIP
  clusterIP: None
  selector:
    app.kubernetes.io/name: firemq
  ports:
    - {name: amqp, port: 5672}
    - {name: fmq1, port: 5673}
    - {name: http, port: 15672}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: firemq
  labels:
    app.kubernetes.io/name: firemq
    app.kubernetes.io/instance: "firemq"
spec:
  serviceName: firemq
  replicas: 1
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: firemq
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: firemq
        app.kubernetes.io/name: firemq
      annotations:
        checksum/config: "b456893a31284b15ad7778c6d49575e93a64a2c914bff103d3b02f4489ccabb0"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their FIREMQ_* variables would look like settings
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 30
      containers:
        - name: firemq
          image: firemq:latest
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: FIREMQ_DATA, value: /data/firemq} # the volume's root belongs to root
            - {name: FIREMQ_CONFIG, value: /etc/firemq/firemq.toml}
            - name: FIREMQ_DEFAULT_USER
              valueFrom: {secretKeyRef: {name: "firemq", key: username}}
            - name: FIREMQ_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: "firemq", key: password}}
            - {name: FIREMQ_LOOPBACK_USERS, value: ""}
            - {name: FIREMQ_AMQP, value: "5672"}
            - {name: FIREMQ_AMQPS, value: "off"}
            - {name: FIREMQ_FIRE, value: "5673"}
            - {name: FIREMQ_FIRES, value: "off"}
            - {name: FIREMQ_HTTP, value: "15672"}
            - {name: FIREMQ_METRICS, value: "15692"} # also serves the probes
            - {name: FIREMQ_METRICS_AUTH, value: all}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: fmq1, containerPort: 5673}
            - {name: http, containerPort: 15672}
            - {name: metrics, containerPort: 15692}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: "/healthz?ready", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe: # passes without a leader and during alarms, which a restart would not fix
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/firemq, readOnly: true}
      volumes:
        - name: config
          configMap: {name: firemq-config}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
