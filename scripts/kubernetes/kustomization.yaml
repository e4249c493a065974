# Three conductors: kubectl apply -k scripts/kubernetes. docs/how-to/kubernetes.md says what to prepare.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: baton
resources:
  - statefulset.yaml
  - services.yaml
  - boot-services.yaml
  # With cert-manager:
  # - certificates.yaml
# The name of the ConfigMap has a hash of the file, so a change restarts one conductor after another.
configMapGenerator:
  - name: baton
    files: [baton.toml]
images:
  # The image that you have built with scripts/Containerfile.
  - name: baton
    newName: registry.example/baton
    newTag: 0.10.0
