# Use this in place of gateway.yaml only if your cluster depends on ingress-nginx, which gets no more security fixes.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: federation
  annotations:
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
