apiVersion: v2
name: sfmedir
description: Medical images on untrusted clouds, and a search for similar cases
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.31.0-0"
