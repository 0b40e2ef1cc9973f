# Members reach the job "external" (examples/30-external.yaml) at https://federation.example.org.
# Apply this in the namespace of the job. See docs/consortium/single-job.md.
# The gateway must support headless Services. Traefik ends a request after 60 s by default; if requests take longer,
# raise transport.respondingTimeouts.readTimeout of its entry point. Create the certificate's Secret first:
#   kubectl create secret tls federation-tls --cert server.pem --key server.key
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: federation}
spec:
  gatewayClassName: traefik      # one of `kubectl get gatewayclasses`
  listeners:
  - name: members
    hostname: federation.example.org
    port: 443                    # with Traefik, the port of one of its entry points
    protocol: HTTPS
    tls:
      certificateRefs: [{name: federation-tls}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: federation}
spec:
  parentRefs: [{name: federation, sectionName: members}]
  rules:
  - backendRefs: [{name: external-aggregator, port: 9000}]
    timeouts: {request: 0s}      # no limit: members wait up to 25 s for a task, and uploads may take longer
---
# The aggregator serves only HTTPS. docs/concepts/security.md shows how to save the job's ca.crt. Then run:
#   kubectl create configmap federation-authority --from-file ca.crt
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: federation}
spec:
  targetRefs: [{group: "", kind: Service, name: external-aggregator}]
  validation:
    hostname: aggregator.fedjob.internal
    caCertificateRefs: [{group: "", kind: ConfigMap, name: federation-authority}]
