# One FireMQ node. See docs/install.md for the image and the Secret that it needs.
apiVersion: v1
kind: Service
metadata:
  name: firemq
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: firemq}
  ports:
    - {name: amqp, port: 5672}
    - {name: fmq1, port: 5673}
    - {name: http, port: 15672}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: firemq
spec:
  serviceName: firemq
  replicas: 1 # further replicas would be independent brokers
  selector:
    matchLabels: {app.kubernetes.io/name: firemq}
  template:
    metadata:
      labels: {app.kubernetes.io/name: firemq}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their FIREMQ_* variables would look like settings
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: firemq
          image: firemq
          imagePullPolicy: IfNotPresent
          env:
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
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 300 # recovery of a large backlog
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
