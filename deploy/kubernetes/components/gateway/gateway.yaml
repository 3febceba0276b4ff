# The gRPC gateway. The autoscaler sets the number of pods (scaling.yaml).
apiVersion: apps/v1
kind: Deployment
metadata:
  name: leaseforge-gateway
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-gateway
    app.kubernetes.io/part-of: leaseforge
spec:
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-gateway
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: leaseforge-gateway
        app.kubernetes.io/part-of: leaseforge
    spec:
      serviceAccountName: leaseforge-gateway
      automountServiceAccountToken: false
      # Service links would add variables such as LEASEFORGE_SERVER_PORT, which look like Leaseforge settings.
      enableServiceLinks: false
      # Makes the pause container PID 1. As PID 1, Leaseforge would miss an early SIGTERM and leave zombie processes.
      shareProcessNamespace: true
      # Must cover LEASEFORGE_STOP_DELAY, plus time for running calls to finish.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: leaseforge-gateway
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: leaseforge-gateway
      initContainers:
        - name: wait-for-redis
          image: leaseforge-server:3.0.0
          args: [wait-for-redis, --timeout, 5m]
          env:
            - name: LEASEFORGE_REDIS_URL_FILE
              value: /etc/leaseforge/secrets/redis-url
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {cpu: "1", memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: secrets
              mountPath: /etc/leaseforge/secrets
              readOnly: true
      containers:
        - name: gateway
          image: leaseforge-server:3.0.0
          args: [gateway]
          env:
            - name: LEASEFORGE_GATEWAY_ADDR
              value: :50051
            - name: LEASEFORGE_METRICS_ADDR
              value: :8083
            - name: LEASEFORGE_LOG_FORMAT
              value: json
            # A stopping gateway accepts calls for this long, until clients have switched to other pods.
            - name: LEASEFORGE_STOP_DELAY
              value: "10"
            - name: LEASEFORGE_REDIS_URL_FILE
              value: /etc/leaseforge/secrets/redis-url
            - name: LEASEFORGE_AUTH_SECRET_FILE
              value: /etc/leaseforge/secrets/auth-secret
            - name: LEASEFORGE_METRICS_TOKEN_FILE
              value: /etc/leaseforge/secrets/metrics-token
          ports:
            - name: grpc
              containerPort: 50051
            - name: probes
              containerPort: 8083
          # The probes use HTTP, because Kubernetes gRPC probes do not support TLS. Only readiness depends on Redis.
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /ready, port: probes}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          startupProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 60
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            # A Python process uses about one core. The higher limit avoids CPU throttling.
            limits: {cpu: "2", memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: secrets
              mountPath: /etc/leaseforge/secrets
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: leaseforge-redis
                  items: [{key: gateway-url, path: redis-url}]
              - secret:
                  name: leaseforge-server
                  items: [{key: auth-secret, path: auth-secret}]
              - secret:
                  name: leaseforge-metrics
                  items: [{key: token, path: metrics-token}]
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
---
# A headless Service. A cluster IP balances connections, but a gRPC client sends all calls over one connection.
# Clients resolve the addresses of all ready pods and balance the calls themselves (round_robin).
apiVersion: v1
kind: Service
metadata:
  name: leaseforge-gateway
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-gateway
    app.kubernetes.io/part-of: leaseforge
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: leaseforge-gateway
  ports:
    - name: grpc
      port: 50051
      targetPort: grpc
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leaseforge-gateway
  namespace: leaseforge
  labels:
    app.kubernetes.io/part-of: leaseforge
automountServiceAccountToken: false
