# While this pod restarts, jobs wait. Workers and servers reconnect when it is back.
# It has no disruption budget, because a budget for a single pod would block every drain of its node.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: leaseforge-redis
  labels:
    app.kubernetes.io/name: leaseforge-redis
spec:
  serviceName: leaseforge-redis
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-redis
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: leaseforge-redis
    spec:
      serviceAccountName: leaseforge-redis
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Gives Redis time to flush its append-only file at shutdown.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: redis
          image: redis
          # A node may have an older image under the same tag, and an older Redis may not read newer files.
          imagePullPolicy: Always
          # This replaces the image's entry point, so Redis loads none of its modules.
          command: [sh, /etc/redis/start-redis, /etc/leaseforge/secrets/users.acl, /etc/redis/redis.conf]
          ports:
            - name: redis
              containerPort: 6379
          # A large append-only file can take minutes to load. Until then, Redis answers commands with an error.
          startupProbe:
            exec: &ping
              # With -e, an error reply such as LOADING fails the check.
              command: [redis-cli, -e, --user, health, --pass, health, --no-auth-warning, ping]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 600
          readinessProbe:
            exec: *ping
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          livenessProbe:
            tcpSocket: {port: redis}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {cpu: "2", memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /etc/redis
              readOnly: true
            - name: secrets
              mountPath: /etc/leaseforge/secrets
              readOnly: true
            - name: run
              mountPath: /run/redis
      volumes:
        - name: config
          configMap:
            name: leaseforge-redis
        - name: secrets
          secret:
            secretName: leaseforge-redis
            defaultMode: 0440
            items: [{key: users.acl, path: users.acl}]
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # At least four times maxmemory: for the append-only file, its rewrite, and growth.
            storage: 5Gi
---
apiVersion: v1
kind: Service
metadata:
  name: leaseforge-redis
  labels:
    app.kubernetes.io/name: leaseforge-redis
spec:
  selector:
    app.kubernetes.io/name: leaseforge-redis
  ports:
    - name: redis
      port: 6379
      targetPort: redis
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leaseforge-redis
automountServiceAccountToken: false
