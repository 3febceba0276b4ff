apiVersion: batch/v1
kind: Job
metadata:
  name: leaseforge-migrate
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-migrate
    app.kubernetes.io/part-of: leaseforge
spec:
  # A Job is immutable, so it must be deleted before the next upgrade.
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
      # Makes the pause container PID 1. As PID 1, Leaseforge would miss an early SIGTERM and leave zombie processes.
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
          image: leaseforge-server:3.0.0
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
