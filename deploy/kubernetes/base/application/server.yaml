# API and console. How many there are is the autoscaler's business (server-scaling.yaml).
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
      # Kubernetes would set LEASEFORGE_SERVER_PORT and the like, which are no settings of ours.
      enableServiceLinks: false
      # Gives the pod an init. As process 1, ours would miss an early SIGTERM and leave zombies.
      shareProcessNamespace: true
      # LEASEFORGE_STOP_DELAY until nobody sends requests any more, then 10 s at most for those that are open.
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
          # Restarting it does not bring Redis back: whether it lives is not asked of Redis, whether it is ready is.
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
            # A Python process computes on one core: the limit leaves it room and does not slow it down.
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
