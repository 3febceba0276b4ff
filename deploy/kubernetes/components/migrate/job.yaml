apiVersion: batch/v1
kind: Job
metadata:
  name: leaseforge-migrate
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-migrate
    app.kubernetes.io/part-of: leaseforge
spec:
  # A Job cannot be changed, so it must be gone before the next upgrade.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        app.kubernetes.io/name: leaseforge-migrate
        app.kubernetes.io/part-of: leaseforge
        # The network policies let these pods reach Redis.
        leaseforge.io/client: "true"
    spec:
      restartPolicy: Never
      serviceAccountName: leaseforge-server
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Gives the pod an init. As process 1, ours would miss an early SIGTERM and leave zombies.
      shareProcessNamespace: true
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: migrate
          image: leaseforge-server:1.3.0.dev0
          args: [migrate, --wait, 5m]
          env:
            - name: LEASEFORGE_REDIS_URL_FILE
              value: /etc/leaseforge/secrets/redis-url
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: "1", memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: secrets
              mountPath: /etc/leaseforge/secrets
              readOnly: true
      volumes:
        - name: secrets
          secret:
            secretName: leaseforge-redis
            defaultMode: 0440
            items: [{key: migrate-url, path: redis-url}]
