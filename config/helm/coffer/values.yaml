# See docs/kubernetes.md. Empty values are required, unless their comment says otherwise.

# Built from config/Dockerfile, with its tag.
image: ""
imagePullSecrets: []

# A UUID that never changes: the one that the CA was created for.
clusterId: ""
# The id of the member in each pod. Give a pod that has lost its volume an id that was never used.
memberIds: [1, 2, 3]
# Whether the member with the lowest id may found a new replica set on an empty volume. After the first start, that would be a
# second, empty replica set. null: true for `helm install`, and false for `helm upgrade`.
# Set false after the first start if you use `helm template` or Argo CD, for which every run is an installation.
# Set true to repair a first installation that never started.
mayFound: null
clusterDomain: cluster.local

# Without certManager: a Secret with ca.pem, crl.pem, operator.pem, and each member's certificate as POD.pem. The console
# also needs coffer-admin.pem and website.pem.
certificatesSecret: coffer-certificates

certManager:
  # Has cert-manager 1.15 or later issue and renew all certificates. Choose it at the first installation.
  enabled: false
  # An issuer that provides ca.crt, and that nobody else can use: {kind: Issuer, name: …}. Empty: a CA for this release.
  issuerRef: {}

key:
  # The name of the key in any service: an ARN, vault://…, projects/…, https://….vault.azure.net/… or kmip://….
  arn: ""
  # The home Region first; empty: that of the ARN.
  regions: []
  # The owner's role, if the members assume one.
  roleArn: ""
  externalId: ""
  # The sections of config/cofferd.toml for other services than AWS: {vault: {role: coffer}}. May be empty.
  login: {}
  # Puts a token of the pod for this audience at /var/run/secrets/coffer/token. Empty: none.
  tokenAudience: ""
  # A Secret with the service's CA or a client certificate, mounted at /etc/coffer/key-service. Empty: none.
  filesSecret: ""

serviceAccount:
  # The members' own IAM role; empty with EKS Pod Identity, or the role of the node.
  roleArn: ""

# Further options of config/cofferd.toml, as text: {"log.level": "debug"}.
options: {}
# Further variables and volumes of the members, as in a pod: credentials, a proxy, or a share for backups. May be empty.
env: []
envFrom: []
extraVolumes: []
extraVolumeMounts: []

storage:
  size: 100Gi
  # Empty: the default class.
  className: ""

# A member keeps within three quarters of its memory limit.
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}

# Turn it off only for trials: one node would take a majority with it.
onePerNode: true
nodeSelector: {}
tolerations: []
podAnnotations: {}

operator:
  # A pod with the operator's certificate. Whoever may exec into it can create users with any role.
  enabled: true
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 512Mi}

console:
  # Runs coffer-admin, which keeps its records in this replica set.
  enabled: false
  # Its address for people. The default is that of `kubectl port-forward`.
  url: https://localhost:8443
  # Whether project owners may manage database users, and so reach the data. It applies at the first start.
  databaseUsers: true
  # A Secret with records.key, as made by `openssl rand -hex 32`. Empty: the key is created on the console's volume.
  recordsKeySecret: ""
  # Further options and sections of config/coffer-admin.toml, such as [smtp]. May be empty.
  config: ""
  storageSize: 10Gi
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

monitoring:
  # A ServiceMonitor for the Prometheus Operator.
  enabled: false
  # The alert rules cover all replica sets of a Prometheus: leave them on in one release only.
  rules: true
  # The labels by which your Prometheus selects monitors and rules. May be empty.
  labels: {}
  # A Secret with the `id` and `secret` of a service account that has Organization Read Only. Empty: the console is not scraped.
  consoleClientSecret: ""

networkPolicy:
  # Admits only the pods of this release, and the peers below: [{podSelector: {matchLabels: {app: shop}}}].
  enabled: false
  clients: []
  prometheus: []
  console: []
