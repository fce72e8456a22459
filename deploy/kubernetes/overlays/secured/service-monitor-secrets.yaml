# kustomize gives the secrets names that change with their content, and has to be told that a ServiceMonitor refers to them.
nameReference:
  - kind: Secret
    fieldSpecs:
      - {kind: ServiceMonitor, path: spec/endpoints/basicAuth/username/name}
      - {kind: ServiceMonitor, path: spec/endpoints/basicAuth/password/name}
