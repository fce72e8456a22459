# The defaults of the chart of release 0.9.0.
image:
  registry: ''
  repository: hanzoai/stream
  tag: ''
  digest: ''
  pullPolicy: IfNotPresent
  pullSecrets: []
imagePullSecrets: []
global:
  imageRegistry: ''
  imagePullSecrets: []
  storageClass: ''
  defaultStorageClass: ''
replicaCount: 1
clusterId: ''
clusterDomain: cluster.local
scaleDownFrom: 0
minReadySeconds: 30
podManagementPolicy: ''
terminationGracePeriodSeconds: 60
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ''
serviceAccount: {name: ''}
podSecurityContext:
  enabled: true
  runAsNonRoot: true
  runAsUser: 1001
  runAsGroup: 0
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
containerSecurityContext:
  enabled: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
podAntiAffinityPreset: hard
rack:
  topologyKey: ''
  names: []
pdb: {create: true, maxUnavailable: 1}
config: {}
useBitnamiConfig: false
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []
listeners:
  client: {protocol: PLAINTEXT, containerPort: 9092}
  controller: {containerPort: 9094}
  extra: {protocol: '', clientPort: 9093, controllerPort: 9095}
  external: {protocol: '', containerPort: 9096, sslClientAuth: ''}
service:
  extraNames: []
externalAccess:
  enabled: false
  service:
    type: LoadBalancer
    ports: {external: 9096}
    loadBalancerNames: []
    loadBalancerIPs: []
    loadBalancerSourceRanges: []
    loadBalancerClass: ''
    loadBalancerAnnotations: []
    annotations: {}
    nodePorts: []
    domain: ''
    externalTrafficPolicy: Cluster
sasl:
  client:
    users: []
  interbroker: {user: inter_broker_user, passwordKey: inter-broker-password}
  controller: {user: controller_user, passwordKey: controller-password}
  extraUsers: {}
  existingSecret: ''
tls: {existingSecret: ''}
schemaRegistry: {serviceName: ''}
capture:
  enabled: false
  tokens: {}
  topic: ''
  trustedProxies: 0
rest: {enabled: false}
mirror: {existingSecret: ''}
objectStore: {url: '', endpoint: '', region: '', azureAccount: '', existingSecret: '', serviceAccountName: '', archiveUrl: '', continuousBackup: false,
  restoreIfEmpty: false, tieredStorage: false, backupIntervalMs: 60000}
diagnosticMode: {enabled: false}
persistence: {size: 8Gi, storageClass: '', existingClaim: ''}
resources:
  requests: {memory: 256Mi, cpu: 100m}
  limits: {memory: 2Gi}
networkPolicy:
  enabled: true
  namespaceSelector: null
  metricsNamespace: monitoring
  ingressNamespace: ingress-nginx
  externalAccess:
    from: []
metrics:
  serviceMonitor:
    enabled: false
    labels: {}
    existingSecret: ''
  prometheusRule:
    enabled: false
    labels: {}
