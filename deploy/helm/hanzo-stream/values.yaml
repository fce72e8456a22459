# Names are those of Bitnami's kafka chart where it has the same thing. The notes warn of any value that is not listed here.
# Rendering fails if a value asks for authentication or encryption that no listener provides.

image:
  registry: ""              # put before the repository
  repository: hanzoai/stream
  tag: ""                   # the chart's appVersion
  digest: ""                # sha256:..., instead of the tag
  pullPolicy: IfNotPresent
  pullSecrets: []           # names of Secrets
imagePullSecrets: []        # the same, as other charts call it

global:
  imageRegistry: ""
  imagePullSecrets: []
  storageClass: ""          # used unless persistence.storageClass is set
  defaultStorageClass: ""   # used unless either is set

# Every pod is a broker and a voter: use 1, 3 or 5. More than one needs Kubernetes 1.28.
# To grow an installed release, follow "Add brokers" in docs/kubernetes.md.
replicaCount: 1
clusterId: ""               # required with several replicas: any text for a new cluster, else what `cluster status` prints
clusterDomain: cluster.local
scaleDownFrom: 0            # the current replicaCount: confirms that half of the brokers or more are decommissioned

# The pause between two pods of a rollout, in which DNS and the clients learn the restarted pod's address. At least the TTL of your DNS.
minReadySeconds: 30
podManagementPolicy: ""     # that of the installed StatefulSet, else Parallel
terminationGracePeriodSeconds: 60

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}                # a podAntiAffinity here replaces the preset
topologySpreadConstraints: []
priorityClassName: ""
serviceAccount:
  name: ""                  # an existing account

# These meet the Pod Security level "restricted". On OpenShift, which assigns the ids, set podSecurityContext.enabled=false.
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
  capabilities: {drop: [ALL]}

podAntiAffinityPreset: hard # one broker per node: hard, soft or ""

# broker.rack. With both, topologyKey only spreads the pods, and names gives their racks.
rack:
  topologyKey: ""           # topology.kubernetes.io/zone: spreads the pods, and reads the pod's label of that name, which Kubernetes sets since 1.35
                            # Pods stay Pending unless nodes have this label.
  names: []                 # racks of pods 0, 1, ..., repeated if too few; for pods that their volumes pin to a zone

pdb:
  create: true              # with several replicas
  maxUnavailable: 1

# Keys of server.properties, such as log.retention.hours: "24". Numbers in quotes: YAML makes 1e+06 of a million.
config: {}
# Also applies the broker keys in Bitnami's values, such as extraConfig and logRetentionHours (docs/moving-from-kafka.md).
useBitnamiConfig: false

# As in a pod's manifest. A variable replaces the chart's of the same name.
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []

listeners:
  client:
    protocol: PLAINTEXT     # or SASL_PLAINTEXT, SSL, SASL_SSL
    containerPort: 9092
  controller:
    containerPort: 9094
  # A second pair of listeners, which the brokers serve but do not connect to. For a change of the protocol (docs/kubernetes.md).
  extra:
    protocol: ""
    clientPort: 9093
    controllerPort: 9095
  # Served with externalAccess.enabled. It must authenticate: with SASL, or with SSL and sslClientAuth=required.
  external:
    protocol: ""            # SASL_SSL
    containerPort: 9096
    sslClientAuth: ""       # none; or requested or required: a client certificate, signed by the ca.crt of tls.existingSecret

service:
  # More Services for the client ports, so that clients keep their bootstrap address, such as [kafka]. With TLS, the certificate needs these names.
  extraNames: []

# A Service and an advertised address for each broker, for clients outside Kubernetes (docs/external-access.md).
# The lists loadBalancerNames, loadBalancerIPs, loadBalancerAnnotations and nodePorts have the entries of pods 0, 1, ...
externalAccess:
  enabled: false
  service:
    type: LoadBalancer      # or NodePort
    ports:
      external: 9096        # the load balancers' port
    loadBalancerNames: []   # the advertised host names
    loadBalancerIPs: []     # requested from the provider, and advertised if there are no names
    loadBalancerSourceRanges: []   # CIDR blocks that may connect; all by default
    loadBalancerClass: ""
    loadBalancerAnnotations: []
    annotations: {}         # of every Service
    nodePorts: []           # required for NodePort
    domain: ""              # required for NodePort: the advertised name or address of the nodes
    externalTrafficPolicy: Cluster   # Local keeps the client's address, for ACLs and the network policy

sasl:
  client:
    users: []               # SASL user names
  interbroker:
    user: inter_broker_user
    passwordKey: inter-broker-password
  controller:
    user: controller_user
    passwordKey: controller-password
  extraUsers: {}            # user name: key of its password; for a change of the brokers' password (docs/kubernetes.md)
  # Its key client-passwords has the passwords of client.users in the same order, separated by commas.
  # Several replicas also need the two keys named by passwordKey.
  existingSecret: ""
  # SASL needs authorizer.class.name and super.users under config, as in values-production.yaml. Or set this to run without an
  # authorizer: every user, even that of Prometheus, may then do everything. It has no effect beside an authorizer.
  everyUserIsAdmin: false

tls:
  # Its key tls-combined.pem has the private key and the certificates, as cert-manager's CombinedPEM, and ca.crt the CA's certificate.
  # Names: *.RELEASE.NAMESPACE.svc.cluster.local for the brokers, RELEASE.NAMESPACE.svc as the clients' bootstrap address,
  # and SERVICE.NAMESPACE.svc for the registry and for REST produce. Add each with .cluster.local if clients write it so.
  # With externalAccess, also the advertised names.
  existingSecret: ""

schemaRegistry:
  serviceName: ""           # RELEASE-schema-registry

# Port 3000 for PostHog's SDKs, as the Service RELEASE-capture (docs/capture.md). Plain HTTP: put an Ingress in front.
capture:
  enabled: false
  tokens: {}                # project token: team id
  topic: ""                 # events_plugin_ingestion
  trustedProxies: 0         # proxies that append to X-Forwarded-For; 1 behind one Ingress

# Port 8082 for Confluent's REST produce route, as the Service RELEASE-rest (docs/rest.md).
rest:
  enabled: false

# The cluster to migrate from, or to be a standby of (docs/mirror.md).
mirror:
  # Its key source.properties has the client properties. Other keys, such as ca.crt, are files in /etc/hanzo-stream/mirror.
  existingSecret: ""

# For the archive, tiered storage and backups (docs/object-storage.md).
objectStore:
  url: ""                   # s3://bucket/prefix, az://container/prefix or gs://bucket/prefix
  endpoint: ""              # a server other than the cloud's own
  region: ""                # of S3: us-east-1
  azureAccount: ""          # the storage account of an az:// URL
  # Its keys are AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AZURE_STORAGE_ACCOUNT_KEY, or GOOGLE_SERVICE_ACCOUNT_KEY (the JSON).
  # Or set serviceAccountName, to use that account's cloud identity.
  existingSecret: ""
  serviceAccountName: ""
  archiveUrl: ""            # URL/archive
  continuousBackup: true    # with a url, uploads the records of every topic about once a second
  restoreIfEmpty: false     # a single broker restores a lost volume by itself (docs/kubernetes.md)
  tieredStorage: false      # also backs up tiered and compacted topics if continuousBackup is false
  backupIntervalMs: 60000   # 0 disables backups

# The pods only sleep, so that `kubectl exec` can run offline commands such as `hanzo-stream restore` on their volumes.
diagnosticMode:
  enabled: false

persistence:
  size: 8Gi
  storageClass: ""          # the global one, else the cluster's default; "-" for volumes without a class
  existingClaim: ""         # a volume of Bitnami's or this image is taken over as it is

# With an object store and its continuous backup or tiered storage, these defaults request 640Mi (docs/production.md).
resources:
  requests: {memory: 256Mi, cpu: 100m}
  limits: {memory: 2Gi}

networkPolicy:
  enabled: true
  # Other namespaces that may reach Kafka's client ports, such as {matchLabels: {team: shop}}; {} admits all. Enable SASL first.
  namespaceSelector: null
  metricsNamespace: monitoring   # where Prometheus is
  ingressNamespace: ingress-nginx   # where the Ingress controller is; it may reach only the capture port
  externalAccess:
    from: []                # who may reach listeners.external, as in a NetworkPolicy; everyone by default

metrics:
  serviceMonitor:
    enabled: false          # needs the Prometheus operator
    labels: {}              # what your Prometheus selects, such as {release: kube-prometheus-stack}
    # With SASL_SSL, Prometheus logs in with the keys username and password of this secret; by default the chart generates one.
    # Name one under Argo CD: each `helm template` generates another password, and restarts no pod.
    # With SASL_PLAINTEXT, or only client certificates on listeners.external, it cannot log in. Enabling the monitor then opens /metrics
    # to what the network policy admits.
    existingSecret: ""
  # The alerts of deploy/prometheus/rules.yaml, each limited to this release's job and namespace.
  prometheusRule:
    enabled: false
    labels: {}
