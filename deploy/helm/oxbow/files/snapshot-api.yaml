# Kubernetes' snapshot APIs, for clusters that lack them. templates/definitions.yaml makes a CRD of each entry.
#
# The schemas type the fields that people write, and keep what the controllers write as it is. The first version is the stored
# one, and is the same as in the Kubernetes CSI project's own CRDs, so that those can be applied over these at any time.
types:
  - &text {type: string}
  - &any {type: object, x-kubernetes-preserve-unknown-fields: true}
  - &policy {type: string, enum: [Delete, Retain]}
  - &class
    type: object
    required: [driver, deletionPolicy]
    properties: {driver: *text, deletionPolicy: *policy, parameters: {type: object, additionalProperties: *text}}
  - &classColumns
    - {name: Driver, type: string, jsonPath: .driver}
    - {name: DeletionPolicy, type: string, jsonPath: .deletionPolicy}
  - &ready {name: ReadyToUse, type: boolean, jsonPath: .status.readyToUse}
  - &driver {name: Driver, type: string, jsonPath: .spec.driver}

kinds:
  - kind: VolumeSnapshotClass
    group: snapshot.storage.k8s.io
    versions: [v1]
    scope: Cluster
    shortNames: [vsclass]
    columns: *classColumns
    schema: *class

  - kind: VolumeSnapshot
    group: snapshot.storage.k8s.io
    versions: [v1]
    scope: Namespaced
    shortNames: [vs]
    columns:
      - *ready
      - {name: SourcePVC, type: string, jsonPath: .spec.source.persistentVolumeClaimName}
      - {name: RestoreSize, type: string, jsonPath: .status.restoreSize}
      - {name: SnapshotClass, type: string, jsonPath: .spec.volumeSnapshotClassName}
    schema:
      type: object
      required: [spec]
      properties:
        status: *any
        spec:
          type: object
          required: [source]
          properties:
            volumeSnapshotClassName: *text
            source:
              type: object
              minProperties: 1
              maxProperties: 1
              properties: {persistentVolumeClaimName: *text, volumeSnapshotContentName: *text}
              x-kubernetes-validations: &fixed [{rule: self == oldSelf, message: the source cannot change}]

  - kind: VolumeSnapshotContent
    group: snapshot.storage.k8s.io
    versions: [v1]
    scope: Cluster
    shortNames: [vsc]
    columns: [*ready, *driver, {name: VolumeSnapshot, type: string, jsonPath: .spec.volumeSnapshotRef.name}]
    schema:
      type: object
      required: [spec]
      properties:
        status: *any
        spec:
          type: object
          required: [driver, deletionPolicy, source, volumeSnapshotRef]
          properties:
            driver: *text
            deletionPolicy: *policy
            volumeSnapshotClassName: *text
            volumeSnapshotRef: &reference
              type: object
              required: [name, namespace]
              properties: {apiVersion: *text, kind: *text, name: *text, namespace: *text, uid: *text, resourceVersion: *text, fieldPath: *text}
            sourceVolumeMode: *text
            source:
              type: object
              minProperties: 1
              maxProperties: 1
              properties: {volumeHandle: *text, snapshotHandle: *text}
              x-kubernetes-validations: *fixed

  - kind: VolumeGroupSnapshotClass
    group: groupsnapshot.storage.k8s.io
    versions: [v1beta2, v1]
    scope: Cluster
    shortNames: [vgsclass]
    columns: *classColumns
    schema: *class

  - kind: VolumeGroupSnapshot
    group: groupsnapshot.storage.k8s.io
    versions: [v1beta2, v1]
    scope: Namespaced
    shortNames: [vgs]
    columns: [*ready, {name: SnapshotClass, type: string, jsonPath: .spec.volumeGroupSnapshotClassName}]
    schema:
      type: object
      required: [spec]
      properties:
        status: *any
        spec:
          type: object
          required: [source]
          properties:
            volumeGroupSnapshotClassName: *text
            source:
              type: object
              minProperties: 1
              maxProperties: 1
              properties:
                volumeGroupSnapshotContentName: *text
                selector:
                  type: object
                  properties:
                    matchLabels: {type: object, additionalProperties: *text}
                    matchExpressions:
                      type: array
                      items: {type: object, required: [key, operator], properties: {key: *text, operator: *text, values: {type: array, items: *text}}}

  - kind: VolumeGroupSnapshotContent
    group: groupsnapshot.storage.k8s.io
    versions: [v1beta2, v1]
    scope: Cluster
    shortNames: [vgsc]
    columns: [*ready, *driver, {name: VolumeGroupSnapshot, type: string, jsonPath: .spec.volumeGroupSnapshotRef.name}]
    schema:
      type: object
      required: [spec]
      properties:
        status: *any
        spec:
          type: object
          required: [driver, deletionPolicy, source, volumeGroupSnapshotRef]
          properties:
            driver: *text
            deletionPolicy: *policy
            volumeGroupSnapshotClassName: *text
            volumeGroupSnapshotRef: *reference
            source:
              type: object
              minProperties: 1
              maxProperties: 1
              properties:
                volumeHandles: {type: array, items: *text}
                groupSnapshotHandles:
                  type: object
                  required: [volumeGroupSnapshotHandle, volumeSnapshotHandles]
                  properties: {volumeGroupSnapshotHandle: *text, volumeSnapshotHandles: {type: array, items: *text}}

  - kind: SnapshotMetadataService
    group: cbt.storage.k8s.io
    versions: [v1beta1]
    scope: Cluster
    shortNames: [sms]
    columns: [{name: Address, type: string, jsonPath: .spec.address}]
    schema:
      type: object
      required: [spec]
      properties:
        spec:
          type: object
          required: [address, audience, caCert]
          properties: {address: *text, audience: *text, caCert: {type: string, format: byte}}
