# specs/guides/operators/service-and-container.md explains how to install this chart.

image: ""  # required: built from deploy/Containerfile, preferably named by digest
imagePullSecrets: []

keysSecret: ""  # required: a Secret with the files of keys/; keys/epoch-2/vote.key is named epoch-2.vote.key
networkConfigMap: ""  # required: a ConfigMap with genesis, policy and copies
tokensSecret: ""  # a Secret with tokens.toml (glasslog node token add --file); without it, nobody can submit
passphraseSecret: ""  # for encrypted keys: a Secret with the field passphrase

# config.toml (specs/reference/settings.md). The chart sets all paths and listening addresses itself.
config:
  name: ""  # required: the member's name
  network:
    peers: {}
  explorer:
    index: true

maintenance: false  # keep the pod and its volume, but run no node: to import, restore or archive a store

ports: {peers: 7001, api: 8001, public: 8002, probes: 9100}
public: {enabled: true, resources: {requests: {cpu: 100m, memory: 256Mi}}}
peerService: {type: LoadBalancer, annotations: {}}

persistence:
  size: 100Gi
  storageClass: ""  # default: the cluster's; it must be a block device, because LMDB does not work on NFS
  accessMode: ReadWriteOncePod  # ReadWriteOnce before Kubernetes 1.32, or if the storage driver is not CSI

# Who may connect, as lists of NetworkPolicyPeer. An empty list admits nobody.
networkPolicy:
  enabled: true
  peers: [{ipBlock: {cidr: 0.0.0.0/0}}, {ipBlock: {cidr: "::/0"}}, {namespaceSelector: {}}]
  api: []
  public: [{namespaceSelector: {}}]
  probes: []  # your Prometheus; the kubelet is always admitted
  egress: [{}]  # NetworkPolicyEgressRules; a node needs DNS and its peers

resources: {requests: {cpu: "1", memory: 1Gi}}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
