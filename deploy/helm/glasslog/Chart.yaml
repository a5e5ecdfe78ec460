apiVersion: v2
name: glasslog
description: One node of a glasslog transparency log, with its public read-only service
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.29.0-0"  # ReadWriteOncePod is stable
