# Checks a copy of a Redis snapshot before a restore deletes the current volume. See docs/operations/backup.md.
apiVersion: batch/v1
kind: Job
metadata:
  name: check-backup
  namespace: leaseforge
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: check-backup
    spec:
      restartPolicy: Never
      serviceAccountName: leaseforge-redis
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: check
          image: redis:8-alpine
          imagePullPolicy: Always
          command: [redis-check-aof, /backup/appendonlydir/appendonly.aof.manifest]
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {cpu: "2", memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: backup
              mountPath: /backup
      volumes:
        # Deleted with the pod.
        - name: backup
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                resources:
                  requests:
                    storage: 5Gi
                dataSource:
                  apiGroup: snapshot.storage.k8s.io
                  kind: VolumeSnapshot
                  name: redis-before-upgrade
