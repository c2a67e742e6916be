apiVersion: v2
name: oxbow
description: Replicated block storage, with nothing to install on the hosts
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.31.0-0"
keywords: [storage, csi, nvme]
