# Use this in place of gateway.yaml only if your cluster depends on ingress-nginx, which gets no more security fixes.
# The aggregator serves only HTTPS. docs/concepts/security.md shows how to save the job's ca.crt. Then run:
#   kubectl create secret generic federation-authority --from-file ca.crt
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: federation
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/proxy-ssl-secret: default/federation-authority   # NAMESPACE/NAME
    nginx.ingress.kubernetes.io/proxy-ssl-verify: "on"
    nginx.ingress.kubernetes.io/proxy-ssl-name: aggregator.fedjob.internal
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
spec:
  ingressClassName: nginx
  tls: [{hosts: [federation.example.org], secretName: federation-tls}]
  rules:
  - host: federation.example.org
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: external-aggregator, port: {name: http}}}}
