image:
  repository: ""  # required: where you have pushed the image of nodes/packages/Dockerfile
  tag: ""  # the chart's appVersion if empty
  pullSecrets: []

voters:
  replicas: 3  # 1, 3 or 5. They found the mesh together, so it cannot be changed later
  storage: 10Gi
  storageClass: ""
  resources:
    requests: { cpu: "1", memory: 6Gi }
    # A node gives its queries half of this limit. Without one, it takes half of the machine's memory.
    limits: { memory: 6Gi }
  nodeSelector: {}
  tolerations: []

workers:
  # A secret whose entry `key` is an administrator's API key with the scope `manage`. Workers join and leave with it.
  # Without it or `tokenSecret` there are no workers, and the voters do their work.
  keySecret: ""
  # A secret whose entry `token` is a join token with `--role worker`, in place of `keySecret`. The workers are then
  # restricted: they read no sources, and get neither the certificate nor `config`, `envFrom`, `volumes` and
  # `serviceAccount` below.
  tokenSecret: ""
  restrictedConfig: ""  # the keys of restricted workers, such as `[stages.store]`, as TOML
  restrictedEnvFrom: []  # for the references `env:NAME` in those
  replicas: 2
  maxReplicas: 0  # above `replicas`, workers scale by their use of processors
  targetCpuPercent: 70
  storage: 20Gi  # for spilled rows; it ends with the pod
  resources:
    requests: { cpu: "2", memory: 6Gi }
    limits: { memory: 6Gi }
  nodeSelector: {}
  tolerations: []

drainSeconds: 120  # longest wait for running statements before a pod stops

# Both are generated if empty. Name your own if you deploy rendered manifests: each rendering would generate new ones.
joinSecret: ""  # entry `token`: the token that founds the mesh
tlsSecret: ""  # entries `tls.crt`, `tls.key` and `ca.crt`, for RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc
tlsNames: []  # further names in the generated certificate

service:
  type: ClusterIP
  annotations: {}

config: ""  # further keys for all nodes, as TOML: see `greylag init --reference`
envFrom: []  # for the references `env:NAME` of sources
volumes: []
volumeMounts: []
podAnnotations: {}
podLabels: {}  # Azure's workload identity needs `azure.workload.identity/use: "true"`
serviceAccount: ""  # an existing one, whose identity in the cloud sources use with `credentials: instance`
