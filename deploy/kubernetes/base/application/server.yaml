# The API and the console. The autoscaler sets the number of pods (server-scaling.yaml).
apiVersion: apps/v1
kind: Deployment
metadata:
  name: leaseforge-server
  labels:
    app.kubernetes.io/name: leaseforge-server
spec:
  revisionHistoryLimit: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-server
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: leaseforge-server
    spec:
      serviceAccountName: leaseforge-server
      automountServiceAccountToken: false
      # Service links would add variables such as LEASEFORGE_SERVER_PORT, which look like Leaseforge settings.
      enableServiceLinks: false
      # Makes the pause container PID 1. As PID 1, Leaseforge would miss an early SIGTERM and leave zombie processes.
      shareProcessNamespace: true
      # Must cover LEASEFORGE_STOP_DELAY, plus up to 10 s for open requests.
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
              app.kubernetes.io/name: leaseforge-server
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: leaseforge-server
      initContainers:
        - name: wait-for-redis
          image: leaseforge-server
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
        - name: server
          image: leaseforge-server
          args: [server]
          envFrom:
            - configMapRef:
                name: leaseforge-server
          env:
            - name: LEASEFORGE_REDIS_URL_FILE
              value: /etc/leaseforge/secrets/redis-url
            - name: LEASEFORGE_AUTH_SECRET_FILE
              value: /etc/leaseforge/secrets/auth-secret
            - name: LEASEFORGE_METRICS_TOKEN_FILE
              value: /etc/leaseforge/secrets/metrics-token
          ports:
            - name: http
              containerPort: 8080
          # Only readiness depends on Redis, because restarting this pod does not fix a Redis outage.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          startupProbe:
            httpGet: {path: /livez, port: http}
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
                  items: [{key: server-url, path: redis-url}]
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
apiVersion: v1
kind: Service
metadata:
  name: leaseforge-server
  labels:
    app.kubernetes.io/name: leaseforge-server
spec:
  selector:
    app.kubernetes.io/name: leaseforge-server
  ports:
    - name: http
      port: 80
      targetPort: http
