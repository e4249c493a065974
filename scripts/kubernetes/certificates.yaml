# Optional: cert-manager creates and renews the secret baton-tls.
# Whoever gets a certificate from the issuer baton-ca can add a conductor to the cluster, so use it for nothing else.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: baton-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: baton-ca
spec:
  isCA: true
  commonName: baton conductors
  secretName: baton-ca
  duration: 175200h
  # With the same key, certificates stay valid when that of the CA is renewed.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: baton-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: baton-ca
spec:
  ca: {secretName: baton-ca}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: baton-tls
spec:
  secretName: baton-tls
  # The name for clients, and `[DEFAULT] host` of each conductor.
  dnsNames: [baton.baton.svc, baton-1, baton-2, baton-3]
  usages: [digital signature, server auth, client auth]
  duration: 2160h
  # 45 days, which is earlier than the alert BatonCertificateExpires.
  renewBefore: 1080h
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  issuerRef: {name: baton-ca}
