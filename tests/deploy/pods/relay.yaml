# Passes the test's connections on to the Service of the servers. `kubectl port-forward` alone would stay with one pod.
apiVersion: v1
kind: Pod
metadata:
  name: relay
  labels: {app.kubernetes.io/name: relay}
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: relay
      image: $image
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      resources:
        requests: {cpu: 50m, memory: 32Mi}
      startupProbe:
        tcpSocket: {port: 8080}
        periodSeconds: 2
        failureThreshold: 150
      command:
        - python
        - -c
        - |
          import socket, socketserver, sys, threading
          from contextlib import suppress

          def copy(source, target):
              with suppress(OSError):
                  while data := source.recv(65536):
                      target.sendall(data)
              with suppress(OSError):
                  target.shutdown(socket.SHUT_WR)

          def relay(client, *_):
              if not client.recv(1, socket.MSG_PEEK):  # a probe sends nothing
                  return
              with suppress(OSError), socket.create_connection((sys.argv[1], 80)) as server:
                  upload = threading.Thread(target=copy, args=(client, server))
                  upload.start()
                  copy(server, client)
                  upload.join()
              # Unread data would reset the connection, and a reset ends `kubectl port-forward`.
              with suppress(OSError):
                  client.shutdown(socket.SHUT_WR)
                  while client.recv(65536):
                      pass

          socketserver.ThreadingTCPServer(("", 8080), relay).serve_forever()
        - $service_address
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: relay-out
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: relay}
  policyTypes: [Egress]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: leaseforge-server}}}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: relay-to-server
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: leaseforge-server}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: relay}}}]
