# See docs/containers.md. Empty values are required, unless their comment says otherwise.

# Built from config/Dockerfile, with its tag.
image: ""
imagePullSecrets: []

# A UUID that never changes: the one that the CA was created for.
clusterId: ""
# The id of the member in each pod. Give a pod that has lost its volume an id that was never used.
memberIds: [1, 2, 3]
clusterDomain: cluster.local
# A Secret with ca.pem, crl.pem, and each member's certificate as POD.pem.
certificatesSecret: coffer-certificates

key:
  arn: ""
  # The home Region first; empty: that of the ARN.
  regions: []
  # The owner's role, if the members assume one.
  roleArn: ""
  externalId: ""

serviceAccount:
  # The members' own IAM role; empty with EKS Pod Identity, or the role of the node.
  roleArn: ""

# Further options of config/cofferd.toml, as text: {"log.level": "debug"}.
options: {}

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
