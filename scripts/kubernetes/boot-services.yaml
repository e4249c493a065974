# The addresses at which machines and BMCs reach `[deploy] listen`. Replace them here and in statefulset.yaml.
# `externalTrafficPolicy: Local` keeps the address of the caller, which `[deploy] agent_networks` checks.

# Any conductor that is ready, for the first iPXE script that your DHCP server names.
apiVersion: v1
kind: Service
metadata:
  name: baton-boot
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.10
  externalTrafficPolicy: Local
  sessionAffinity: ClientIP
  selector: {app.kubernetes.io/name: baton}
  ports:
    - {name: boot, port: 8089, targetPort: boot}
---
# One for each conductor, which has the images of its nodes. It serves them also while it shuts down.
apiVersion: v1
kind: Service
metadata:
  name: baton-boot-1
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.11
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: baton-1}
  ports:
    - {name: boot, port: 8089, targetPort: boot}
---
apiVersion: v1
kind: Service
metadata:
  name: baton-boot-2
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.12
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: baton-2}
  ports:
    - {name: boot, port: 8089, targetPort: boot}
---
apiVersion: v1
kind: Service
metadata:
  name: baton-boot-3
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.13
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: baton-3}
  ports:
    - {name: boot, port: 8089, targetPort: boot}
