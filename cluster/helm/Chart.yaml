apiVersion: v2
name: sfmedir
description: Medical images on untrusted clouds, and a search for similar cases
# cluster/packaging/version.sh checks that both equal the version of the programs.
version: 1.0.0-rc.1
appVersion: "1.0.0-rc.1"
kubeVersion: ">=1.31.0-0"
