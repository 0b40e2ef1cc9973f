apiVersion: v2
name: fedjob-site
description: A site of a federation, which trains each job in a pod without keys or network
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.30.0-0"
keywords: [federated-learning, machine-learning, multi-cluster]
