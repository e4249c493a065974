apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: baton
spec:
  serviceName: baton-peers
  replicas: 3
  # The number of a pod is its conductor_id, which cannot be 0.
  ordinals: {start: 1}
  # No conductor is ready alone, so none may wait for the one before it. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # Time for a restarted conductor to get its nodes back before the next one stops.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: baton}
  template:
    metadata:
      labels: {app.kubernetes.io/name: baton}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The pause before the stop, graceful_shutdown_timeout, and some more.
      terminationGracePeriodSeconds: 95
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: baton}
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: baton
          image: baton
          args: [run, --config, /etc/baton/baton.toml]
          env:
            - name: BATON__DEFAULT__HOST
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: BATON__CLUSTER__CONDUCTOR_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: BATON__CLUSTER__ADVERTISE
              value: $(BATON__DEFAULT__HOST).baton-peers:6387
            # The address of this pod in boot-services.yaml: 192.0.2.11 for baton-1.
            - name: BATON__DEPLOY__HTTP_URL
              value: http://192.0.2.1$(BATON__CLUSTER__CONDUCTOR_ID):8089
            # Keeps an emergency stop that the data volume does not take.
            - name: RUNTIME_DIRECTORY
              value: /run/baton
            - name: BATON__ADMIN__TOKEN
              valueFrom:
                secretKeyRef: {name: baton-users, key: admin-token}
          ports:
            - {name: api, containerPort: 6385}
            - {name: admin, containerPort: 6386}
            - {name: peers, containerPort: 6387}
            - {name: boot, containerPort: 8089}
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
          # A conductor without a majority responds after 1.5 seconds.
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # An idle conductor stops faster than the Services learn of it.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          # No limit for the CPU: a conductor that is throttled for 400 ms loses its nodes.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # Without subPath, which would hide renewed certificates and passwords.
          volumeMounts:
            - {name: config, mountPath: /etc/baton, readOnly: true}
            - {name: data, mountPath: /var/lib/baton}
            - {name: run, mountPath: /run/baton}
      volumes:
        - name: run
          emptyDir: {medium: Memory}
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: baton}
              - secret: {name: baton-tls}
              - secret:
                  name: baton-users
                  items: [{key: htpasswd, path: htpasswd}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # Records of up to 5,000 machines, 20 GiB of images (image_cache_size), and 2 GiB that baton leaves free.
        resources:
          requests: {storage: 25Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: baton
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: baton}
