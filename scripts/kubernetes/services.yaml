# The names under which the conductors reach each other, such as baton-1.baton-peers.
apiVersion: v1
kind: Service
metadata:
  name: baton-peers
spec:
  clusterIP: None
  # Conductors become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: baton}
  ports:
    - {name: peers, port: 6387, targetPort: peers}
    - {name: admin, port: 6386, targetPort: admin}
---
# The Bare Metal API, on the conductors that are ready: https://baton.baton.svc:6385
apiVersion: v1
kind: Service
metadata:
  name: baton
spec:
  selector: {app.kubernetes.io/name: baton}
  ports:
    - {name: api, port: 6385, targetPort: api}
