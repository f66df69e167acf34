apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# Only the test can reach the kubelet.
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
resolvConf: ""
makeIPTablesUtilChains: false
# An emulated machine is slow, and has no time for measuring itself.
runtimeRequestTimeout: 10m
localStorageCapacityIsolation: false
# The sidecars exit if the driver starts late.
featureGates: {KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 10s}
