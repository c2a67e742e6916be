# What `kubectl get oxbow` shows. The operator writes these objects; no volume depends on them.
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: oxbowvolumes.oxbow.storage
spec:
  group: oxbow.storage
  scope: Cluster
  names: {kind: OxbowVolume, plural: oxbowvolumes, singular: oxbowvolume, shortNames: [oxv], categories: [oxbow]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Claim, type: string, jsonPath: .status.claim}
        - {name: Size, type: string, jsonPath: .status.size}
        - {name: Used, type: string, jsonPath: .status.used}
        - {name: Health, type: string, jsonPath: .status.health}
        - {name: Replicas, type: string, jsonPath: .status.replicas}
        - {name: Primary, type: string, jsonPath: .status.primary}
        - {name: Attached, type: string, jsonPath: .status.attachedTo}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Former claim, type: string, jsonPath: .status.formerClaim, priority: 1}
      schema:
        openAPIV3Schema:
          type: object
          description: The state of an Oxbow volume. Oxbow overwrites changes to this object, and deleting it deletes nothing else.
          properties:
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                id: {type: string, description: "The volume's UUID."}
                claim: {type: string, description: "The PersistentVolumeClaim, as NAMESPACE/NAME."}
                formerClaim: {type: string, description: "The claim that it had until another volume got it."}
                persistentVolume: {type: string, description: "The bound PersistentVolume."}
                health: {type: string, description: "healthy, rebuilding, degraded, unavailable, faulted or unknown."}
                reason: {type: string, description: "Why it is not healthy."}
                size: {type: string, description: "Its size."}
                used: {type: string, description: "Roughly the space that one replica uses."}
                replicas: {type: string, description: "Replicas in sync, of those wanted."}
                primary: {type: string, description: "The node that serves it."}
                attachedTo: {type: string, description: "The nodes that hold its lease."}
                conditions:
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: oxbowreplicas.oxbow.storage
spec:
  group: oxbow.storage
  scope: Cluster
  names: {kind: OxbowReplica, plural: oxbowreplicas, singular: oxbowreplica, shortNames: [oxr], categories: [oxbow]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Claim, type: string, jsonPath: .status.claim}
        - {name: Node, type: string, jsonPath: .status.node}
        - {name: Pool, type: string, jsonPath: .status.pool}
        - {name: State, type: string, jsonPath: .status.state}
        - {name: Rebuilt, type: integer, jsonPath: .status.rebuildPercent}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: The state of one replica of an Oxbow volume. Oxbow overwrites changes to this object, and deleting it deletes nothing else.
          properties:
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                volume: {type: string, description: "Its OxbowVolume."}
                claim: {type: string, description: "The PersistentVolumeClaim, as NAMESPACE/NAME."}
                node: {type: string, description: "The node that has it."}
                pool: {type: string, description: "The pool that has it."}
                state: {type: string, description: "in-sync, rebuilding, waiting, offline, stale, failed or unknown."}
                rebuildPercent: {type: integer, description: "The progress of its rebuild."}
                reason: {type: string, description: "Why it is not in sync."}
                conditions:
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: oxbownodes.oxbow.storage
spec:
  group: oxbow.storage
  scope: Cluster
  names: {kind: OxbowNode, plural: oxbownodes, singular: oxbownode, shortNames: [oxn], categories: [oxbow]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Health, type: string, jsonPath: .status.health}
        - {name: State, type: string, jsonPath: .status.state}
        - {name: Pools, type: integer, jsonPath: .status.pools}
        - {name: Primaries, type: integer, jsonPath: .status.primaries}
        - {name: Duty, type: string, jsonPath: .status.duty, priority: 1}
        - {name: Guard, type: string, jsonPath: .status.guard, priority: 1}
        - {name: Zone, type: string, jsonPath: .status.zone, priority: 1}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: The state of Oxbow on a node. Oxbow overwrites changes to this object, and deleting it deletes nothing else.
          properties:
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                id: {type: string, description: "The node's UUID in Oxbow."}
                node: {type: string, description: "The node's name."}
                health: {type: string, description: "healthy, rebuilding, degraded, unavailable, faulted or unknown."}
                state: {type: string, description: "InService, DrainBlocked, WaitingForDetach, MovingPrimaries, ReplacementQueued, MovingReplicas, ReplacementBlocked, Drained, Gone or Removing."}
                reason: {type: string, description: "What it waits for, or why it is not healthy."}
                duty: {type: string, description: "serves, cordoned, draining or maintenance."}
                address: {type: string, description: "Where other nodes reach it."}
                zone: {type: string, description: "Its failure domain."}
                pools: {type: integer, description: "The number of its pools."}
                primaries: {type: integer, description: "The number of volumes that it serves."}
                guard: {type: string, description: "The phase of the pod that holds drains back. It does so only while Running."}
                operator: {type: object, x-kubernetes-preserve-unknown-fields: true, description: "What the operator has changed, so that its successor can undo it."}
                conditions:
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: oxbowpools.oxbow.storage
spec:
  group: oxbow.storage
  scope: Cluster
  names: {kind: OxbowPool, plural: oxbowpools, singular: oxbowpool, shortNames: [oxp], categories: [oxbow]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Node, type: string, jsonPath: .status.node}
        - {name: Health, type: string, jsonPath: .status.health}
        - {name: Size, type: string, jsonPath: .status.size}
        - {name: Used, type: string, jsonPath: .status.used}
        - {name: Free, type: string, jsonPath: .status.free}
        - {name: Replicas, type: integer, jsonPath: .status.replicas}
        - {name: Path, type: string, jsonPath: .status.path, priority: 1}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: The state of an Oxbow pool. Oxbow overwrites changes to this object, and deleting it deletes nothing else.
          properties:
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                id: {type: string, description: "The pool's UUID."}
                node: {type: string, description: "Its node."}
                pool: {type: string, description: "Its name in Oxbow."}
                path: {type: string, description: "Its disk or file."}
                tags: {type: string, description: "Its tags."}
                health: {type: string, description: "healthy, rebuilding, degraded, unavailable, faulted or unknown."}
                reason: {type: string, description: "Why it is not healthy."}
                size: {type: string, description: "Its size."}
                used: {type: string, description: "Roughly the space that data uses."}
                free: {type: string, description: "Roughly its free space."}
                replicas: {type: integer, description: "The number of replicas in it."}
                evacuating: {type: boolean, description: "Its replicas are being moved away."}
                conditions:
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
