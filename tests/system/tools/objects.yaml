# The objects that test_objects.py creates, besides those that the API server creates itself. It also writes each `status`.
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}, secrets: [{name: a}], automountServiceAccountToken: false}
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: a
    labels: &labels {app: a, empty: ""}
    finalizers: [a.example/keep]
    ownerReferences: [{apiVersion: v1, kind: Node, name: a, uid: "1", controller: false}]
  immutable: false
  binaryData: {bytes: /wAB, none: ""}
- {apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {password: swordfish}, data: {bytes: /wAB}}
- apiVersion: v1
  kind: Pod
  metadata: {name: a}
  spec: &pod
    nodeName: a
    terminationGracePeriodSeconds: 0
    securityContext: {runAsUser: 0, supplementalGroups: [0, 5], sysctls: [{name: kernel.shm_rmid_forced, value: "0"}]}
    tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: -1}]
    affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: a, labelSelector: {}}}]}}
    volumes:
    - {name: a, emptyDir: {}}
    - {name: b, configMap: {name: a, optional: false, items: [{key: a, path: a, mode: 0}]}}
    - {name: c, projected: {}}
    - {name: d, downwardAPI: {items: [{path: a, resourceFieldRef: {containerName: a, resource: limits.cpu}}]}}
    containers:
    - name: a
      image: a:1
      args: [--flag, "", "two\nlines"]
      env: [{name: A, value: ""}, {name: B, valueFrom: {secretKeyRef: {name: a, key: password}}}]
      ports: [{name: http, containerPort: 80}]
      resources: {limits: {cpu: 500m, memory: 1Gi}}
      volumeMounts: [{name: a, mountPath: /a, readOnly: true}]
      livenessProbe: {httpGet: {port: http, httpHeaders: [{name: A, value: ""}]}}
      readinessProbe: {grpc: {port: 80}}
      lifecycle: {preStop: {sleep: {seconds: 0}}}
  status:
    conditions: [{type: Ready, status: "False", lastTransitionTime: &time "2024-02-29T01:02:03Z"}]
    containerStatuses: [{name: a, image: a, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: 0}}}]
- {apiVersion: v1, kind: PodTemplate, metadata: {name: a}, template: &template {metadata: {labels: *labels}, spec: *pod}}
- {apiVersion: v1, kind: ReplicationController, metadata: {name: a}, spec: {replicas: 0, template: *template}}
- {apiVersion: v1, kind: Endpoints, metadata: {name: a}, subsets: [{addresses: [{ip: 10.1.0.1, nodeName: a}], ports: [{port: 80}]}]}
- {apiVersion: v1, kind: Event, metadata: {name: a}, involvedObject: {kind: Pod, namespace: default, name: a}, count: 2, firstTimestamp: *time}
- {apiVersion: v1, kind: LimitRange, metadata: {name: a}, spec: {limits: [{type: Container, max: {cpu: "2"}}]}}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: a, namespace: kube-public}, spec: {hard: {pods: "1e3"}, scopes: [BestEffort]}}
- apiVersion: v1
  kind: Node
  metadata: {name: a}
  spec: {podCIDR: 10.1.0.0/24, unschedulable: true, taints: [{key: a, effect: NoExecute, timeAdded: *time}]}
  status: {capacity: {cpu: "2"}, images: [{sizeBytes: 5000000000}], daemonEndpoints: {kubeletEndpoint: {Port: 10250}}}
- {apiVersion: v1, kind: PersistentVolume, metadata: {name: a}, spec: {capacity: &size {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: a, volumeHandle: a}}}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a}, spec: &claim {accessModes: [ReadWriteOnce], storageClassName: "", resources: {requests: *size}}}
- {apiVersion: v1, kind: Service, metadata: {name: a}, spec: {type: NodePort, selector: *labels, sessionAffinity: ClientIP, ports: [{port: 80, targetPort: http}]}}
- {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: a}, revision: 0, data: {spec: {list: [1, 1.5, null]}}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a}, spec: &workload {selector: &selector {matchLabels: *labels}, template: *template}}
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {<<: *workload, paused: true, strategy: {rollingUpdate: {maxUnavailable: 0}}}}
- {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: a}, spec: *workload, status: {replicas: 1}}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {<<: *workload, volumeClaimTemplates: [{metadata: {name: e}, spec: *claim}]}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: &job {backoffLimit: 0, template: {spec: {<<: *pod, restartPolicy: Never}}}}
- {apiVersion: batch/v1, kind: CronJob, metadata: {name: a}, spec: {schedule: "*/5 * * * *", jobTemplate: {spec: *job}}}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: a}
  spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 3, behavior: {scaleUp: {stabilizationWindowSeconds: 0}}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a}, spec: {minAvailable: 50%, selector: *selector}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  metadata: {name: a}
  webhooks: &webhooks
  - {name: a.b.example, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {service: {namespace: a, name: a}},
     rules: &rules [{operations: [CREATE], apiGroups: [none.example], apiVersions: ["*"], resources: [none]}]}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: a}, webhooks: *webhooks}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: a}, spec: {matchConstraints: {resourceRules: *rules}, validations: [{expression: "true"}]}}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: a}, spec: {policyName: a, validationActions: [Warn]}}
- apiVersion: admissionregistration.k8s.io/v1beta1
  kind: MutatingAdmissionPolicy
  metadata: {name: a}
  spec: {matchConstraints: {resourceRules: *rules}, reinvocationPolicy: Never, mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'remove', path: '/a'}]"}}]}
- {apiVersion: admissionregistration.k8s.io/v1beta1, kind: MutatingAdmissionPolicyBinding, metadata: {name: a}, spec: {policyName: a}}
- {apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {name: a}, spec: {signerName: a.example/a, usages: [client auth], request: $REQUEST}}
- {apiVersion: certificates.k8s.io/v1beta1, kind: ClusterTrustBundle, metadata: {name: a}, spec: {trustBundle: $AUTHORITY}}
- apiVersion: certificates.k8s.io/v1alpha1
  kind: PodCertificateRequest
  metadata: {name: a}
  spec: {signerName: a.example/a, podName: a, podUID: $POD, serviceAccountName: default, serviceAccountUID: a, nodeName: a, nodeUID: a,
         pkixPublicKey: $PUBLIC_KEY, proofOfPossession: $PROOF}
- {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: a}, spec: {holderIdentity: "", renewTime: "2024-02-29T01:02:03.000450Z"}}
- {apiVersion: coordination.k8s.io/v1beta1, kind: LeaseCandidate, metadata: {name: a}, spec: {leaseName: a, binaryVersion: 1.2.3, strategy: a.example/a, renewTime: "$NOW"}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: a}, addressType: IPv4, endpoints: [{addresses: [10.1.0.1], conditions: {ready: false}}]}
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: a}, spec: {controller: a.example/a, parameters: {kind: A, name: a}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: a}
  spec: {tls: [{hosts: [a.example]}], rules: [{host: "*.example", http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}}]}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: {ingress: [{}, {ports: [{port: 1, endPort: 2}], from: [{podSelector: {}}]}]}}
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: a}, handler: a, overhead: {podFixed: {cpu: 1m}}, scheduling: {nodeSelector: *labels}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: without-rules}}
- {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: a}, spec: {config: [{opaque: {driver: a.example, parameters: {a: [1]}}}]}}
- {apiVersion: resource.k8s.io/v1alpha3, kind: DeviceTaintRule, metadata: {name: a}, spec: {deviceSelector: {pool: a}, taint: {key: a, effect: NoSchedule}}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: a}, spec: &devices {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: a}, spec: {spec: *devices}}
- apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  metadata: {name: a}
  spec: {driver: a.example, nodeName: a, pool: {name: a, resourceSliceCount: 1}, devices: [{name: a, attributes: {a: {int: 0}, b: {bool: false}}, capacity: {c: {value: 1Gi}}}]}
- {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: a}, spec: {attachRequired: false, tokenRequests: [{audience: ""}]}}
- {apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: a}, spec: {drivers: [{name: a, nodeID: a, allocatable: {count: 0}}]}}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: a}, storageClassName: a, capacity: 1Ti, nodeTopology: *selector}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: a}, provisioner: a.example/a, parameters: {a: b}, mountOptions: [ro]}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: a}, spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: a}, driverName: a, parameters: {a: b}}
- {apiVersion: storagemigration.k8s.io/v1alpha1, kind: StorageVersionMigration, metadata: {name: a}, spec: {resource: {version: v1, resource: pods}}}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: books.a.example}
  spec:
    group: a.example
    scope: Namespaced
    names: {kind: Book, plural: books}
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
