# The archive, tiered storage and a continuous backup (docs/object-storage.md). It needs, in the namespace:
#   kubectl create secret generic insights-kafka-store -n hanzo --from-literal=url=s3://BUCKET/PREFIX \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
# Add the key region for a region other than us-east-1, and endpoint for a server other than AWS.
# To decline the continuous backup, set KAFKA_CFG_HANZO_BACKUP_CONTINUOUS to "false" in your overlay.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: stateful-set.yaml
