# The workers. The base image has only the demo tasks. Set your image and your task modules in an overlay.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: leaseforge-worker
  labels:
    app.kubernetes.io/name: leaseforge-worker
spec:
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-worker
  strategy:
    rollingUpdate:
      # Starts new pods before it stops old ones, so that a rollout does not reduce capacity.
      maxSurge: 25%
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: leaseforge-worker
    spec:
      serviceAccountName: leaseforge-worker
      automountServiceAccountToken: false
      # Service links would add variables such as LEASEFORGE_SERVER_PORT, which look like Leaseforge settings.
      enableServiceLinks: false
      # Makes the pause container PID 1. As PID 1, Leaseforge would miss an early SIGTERM and leave zombie processes.
      shareProcessNamespace: true
      # Longer than any drain time. A worker exits after its own (LEASEFORGE_DRAIN_SECONDS: 30, or 3600 for Celery).
      terminationGracePeriodSeconds: 3660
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
              app.kubernetes.io/name: leaseforge-worker
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: leaseforge-worker
      initContainers:
        - name: wait-for-redis
          image: leaseforge-worker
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
        - name: worker
          image: leaseforge-worker
          args: [worker, --demo]
          envFrom:
            - configMapRef:
                name: leaseforge-worker
          env:
            - name: LEASEFORGE_REDIS_URL_FILE
              value: /etc/leaseforge/secrets/redis-url
            - name: LEASEFORGE_METRICS_TOKEN_FILE
              value: /etc/leaseforge/secrets/metrics-token
          # With LEASEFORGE_WORKER_PROCESSES=N, add the ports process-1 (8082) to process-N: Prometheus finds them here.
          ports:
            - name: probes
              containerPort: 8081
          # Only readiness depends on Redis, because restarting this pod does not fix a Redis outage.
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A worker that hangs cannot drain.
            terminationGracePeriodSeconds: 60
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
            terminationGracePeriodSeconds: 60
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            # Add what your tasks need. A Python process uses about one core. The higher limit avoids CPU throttling.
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
                  items: [{key: worker-url, path: redis-url}]
              - secret:
                  name: leaseforge-metrics
                  items: [{key: token, path: metrics-token}]
        - name: tmp
          emptyDir:
            sizeLimit: 256Mi
