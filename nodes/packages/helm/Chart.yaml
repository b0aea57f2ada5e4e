apiVersion: v2
name: greylag
description: A federated query mesh, with voters on persistent volumes and workers that scale
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.27.0-0"
