# Serves the Ingress with Traefik, from the namespace `traefik`. Without this component it is ingress-nginx.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # Traefik needs no annotations: by default it limits no request body and buffers no event stream.
  - patch: |-
      apiVersion: networking.k8s.io/v1
      kind: Ingress
      metadata:
        name: leaseforge
        annotations:
          nginx.ingress.kubernetes.io/proxy-body-size: null
          nginx.ingress.kubernetes.io/proxy-buffering: null
      spec:
        ingressClassName: traefik
  - target: {kind: NetworkPolicy, name: ingress-to-server}
    patch: |-
      - op: replace
        path: /spec/ingress/0/from/0/namespaceSelector/matchLabels/kubernetes.io~1metadata.name
        value: traefik
