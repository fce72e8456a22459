# A single broker restores a lost volume by itself (docs/kubernetes.md). It needs ../object-store, and an s3:// store.
# The init container gets a copy of the broker's settings, so list this after every component that changes them.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: stateful-set.yaml
replacements:
  - source: {kind: StatefulSet, name: insights-kafka, fieldPath: "spec.template.spec.containers.[name=kafka].image"}
    targets:
      - select: {kind: StatefulSet, name: insights-kafka}
        fieldPaths: ["spec.template.spec.initContainers.[name=restore].image"]
  - source: {kind: StatefulSet, name: insights-kafka, fieldPath: "spec.template.spec.containers.[name=kafka].env"}
    targets:
      - select: {kind: StatefulSet, name: insights-kafka}
        fieldPaths: ["spec.template.spec.initContainers.[name=restore].env"]
        options: {create: true}
  - source: {kind: StatefulSet, name: insights-kafka, fieldPath: "spec.template.spec.containers.[name=kafka].volumeMounts"}
    targets:
      - select: {kind: StatefulSet, name: insights-kafka}
        fieldPaths: ["spec.template.spec.initContainers.[name=restore].volumeMounts"]
        options: {create: true}
  - source: {kind: StatefulSet, name: insights-kafka, fieldPath: "spec.template.spec.containers.[name=kafka].resources"}
    targets:
      - select: {kind: StatefulSet, name: insights-kafka}
        fieldPaths: ["spec.template.spec.initContainers.[name=restore].resources"]
        options: {create: true}
  - source: {kind: StatefulSet, name: insights-kafka, fieldPath: "spec.template.spec.containers.[name=kafka].securityContext"}
    targets:
      - select: {kind: StatefulSet, name: insights-kafka}
        fieldPaths: ["spec.template.spec.initContainers.[name=restore].securityContext"]
        options: {create: true}
