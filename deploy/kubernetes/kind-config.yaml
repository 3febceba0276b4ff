# kind create cluster --name leaseforge --config deploy/kubernetes/kind-config.yaml
# Needs kind 0.24 or later, which enforces network policies.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking:
  podSubnet: 10.244.0.0/16
nodes:
  - role: control-plane
    extraPortMappings:
      # The node port of kind-traefik.yaml. Plain HTTP, so for local access only.
      - listenAddress: 127.0.0.1
        hostPort: 8080
        containerPort: 30080
        protocol: TCP
  - role: worker
  - role: worker
