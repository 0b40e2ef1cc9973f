# Sites reach the hub of federation.yaml at https://heart.example.org. Apply this in its namespace.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: heart}
spec:
  gatewayClassName: traefik      # one of `kubectl get gatewayclasses`
  listeners:
  - name: sites
    hostname: heart.example.org
    port: 443                    # with Traefik, the port of one of its entry points
    protocol: HTTPS
    tls:
      certificateRefs: [{name: heart-tls}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: heart}
spec:
  parentRefs: [{name: heart, sectionName: sites}]
  rules:
  - backendRefs: [{name: heart-hub, port: 9443}]
    timeouts: {request: 0s}      # no limit: sites keep a request open while they wait
---
# The hub serves only HTTPS. The ConfigMap has its status.hub.authority under the key ca.crt.
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: heart}
spec:
  targetRefs: [{group: "", kind: Service, name: heart-hub}]
  validation:
    hostname: heart.example.org
    caCertificateRefs: [{group: "", kind: ConfigMap, name: heart-authority}]
