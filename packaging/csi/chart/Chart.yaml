apiVersion: v2
name: ashlar-csi
description: Block and shared volumes from an Ashlar cluster
home: https://github.com/ashlarfs/ashlar
kubeVersion: ">=1.31.0-0"
# `make dist-csi` sets both versions.
version: 0.0.0
appVersion: 0.0.0
