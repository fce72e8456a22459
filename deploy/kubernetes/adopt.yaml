# Inspects the volume of a stopped Apache Kafka and reports what this broker would adopt. Nothing is changed.
#   kubectl scale statefulset insights-kafka --replicas=0 -n hanzo
#   kubectl apply -f deploy/kubernetes/adopt.yaml -n hanzo
#   kubectl logs job/hanzo-stream-adopt -n hanzo --follow
# Without --dry-run it adopts the volume; with --undo it returns the volume to Kafka (docs/moving-from-kafka.md).
# A Job is immutable: run the changed one with `kubectl replace --force` instead of `kubectl apply`.
apiVersion: batch/v1
kind: Job
metadata:
  name: hanzo-stream-adopt
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        runAsGroup: 0
        fsGroup: 1001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: adopt
          image: hanzoai/stream:0.10.0
          args: [adopt, --dry-run, /bitnami/kafka/data]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /bitnami/kafka}
      volumes:
        - name: data
          # The claim of the pod insights-kafka-0.
          persistentVolumeClaim: {claimName: data-insights-kafka-0}
