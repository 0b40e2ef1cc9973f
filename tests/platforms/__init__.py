"""Jobs beside Kueue, Argo CD and the Gateway API. Needs Go, helm, traefik and KUBEBUILDER_ASSETS."""
