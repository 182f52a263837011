apiVersion: v2
name: sfmedir
description: Medical images on untrusted clouds, and a search for similar cases
# cluster/packaging/version.sh checks that both equal the version of the programs.
version: 1.0.0-rc.2
appVersion: "1.0.0-rc.2"
kubeVersion: ">=1.31.0-0"
