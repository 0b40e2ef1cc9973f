apiVersion: v2
name: fedjob
description: Federated learning on Kubernetes, one FederatedJob at a time
type: application
version: 0.7.0
appVersion: "0.7.0"
# Rules of the resource are written in CEL.
kubeVersion: ">=1.30.0-0"
keywords: [federated-learning, machine-learning, operator]
annotations:
  artifacthub.io/crds: |
    - kind: FederatedJob
      version: v1alpha1
      name: federatedjobs.fedjob.dev
      displayName: FederatedJob
      description: A federated training job
    - kind: Federation
      version: v1alpha1
      name: federations.fedjob.dev
      displayName: Federation
      description: Sites that join once, and their hub
