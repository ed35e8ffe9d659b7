# Three lock nodes for quorumlock. This file has not been run on a cluster.
# Create the Secret "locks" first: see "Kubernetes" in servers.md.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: locks}
spec:
  serviceName: locks
  replicas: 3
  podManagementPolicy: Parallel # an unschedulable pod must not block the others
  selector: {matchLabels: {app: locks}}
  template:
    metadata: {labels: {app: locks}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: locks}}
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999 # the image's redis user
        runAsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: redis
          image: redis:8
          # The configuration goes to standard input, which keeps the password
          # out of the process list. This bypasses the image's entrypoint, and
          # with it the modules that the lock does not need. The rule &* allows
          # the channels on which Config.Fair notifies waiters.
          command:
            - sh
            - -c
            - |
              case $REDISCLI_AUTH in
              "" | *[!A-Za-z0-9._~-]*)
                echo 'the password in Secret "locks" must be one or more letters, digits or ._~- with no trailing newline' >&2
                exit 1
              esac
              exec redis-server - <<END
              user default on >$REDISCLI_AUTH ~* &* +@all -flushall -flushdb -debug -replicaof -slaveof
              save ""
              maxmemory 128mb
              maxmemory-policy noeviction
              END
          env:
            - name: REDISCLI_AUTH # redis-cli also reads this variable
              valueFrom: {secretKeyRef: {name: locks, key: password}}
          ports:
            - {name: redis, containerPort: 6379}
          # Rolling updates and drains stop the next pod once this one is ready.
          # The delay covers the time for clients to reconnect and the 32 s
          # quarantine that starts then. minReadySeconds cannot replace it:
          # drains ignore that field, as do older controllers under Parallel.
          readinessProbe:
            initialDelaySeconds: 60
            timeoutSeconds: 5
            exec:
              command: [sh, -c, "redis-cli ping | grep -qx PONG"] # redis-cli exits with 0 on an error reply
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 256Mi} # twice maxmemory; no CPU limit
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: locks}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: locks}}
---
# The StatefulSet's governing Service. Clients do not use it, because its DNS
# records change whenever a pod is replaced.
apiVersion: v1
kind: Service
metadata: {name: locks}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: locks}
---
# One Service per pod gives each node an IP address that outlives the pod. It
# must route to a pod that is not ready yet: a client starts the quarantine when
# it reconnects, and restores its locks on the node in the meantime.
apiVersion: v1
kind: Service
metadata: {name: locks-0}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: locks-0}
  ports: [{name: redis, port: 6379, targetPort: redis}]
---
apiVersion: v1
kind: Service
metadata: {name: locks-1}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: locks-1}
  ports: [{name: redis, port: 6379, targetPort: redis}]
---
apiVersion: v1
kind: Service
metadata: {name: locks-2}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: locks-2}
  ports: [{name: redis, port: 6379, targetPort: redis}]
