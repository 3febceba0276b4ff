# Set `args` to the task modules in your image. For long jobs, raise LEASEFORGE_DRAIN_SECONDS (30).
apiVersion: apps/v1
kind: Deployment
metadata:
  name: leaseforge-worker
spec:
  template:
    spec:
      containers:
        - name: worker
          args: [worker, mytasks]
