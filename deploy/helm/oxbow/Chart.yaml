apiVersion: v2
name: oxbow
description: Replicated block storage, with nothing to install on the hosts
type: application
version: 0.6.0-dev
appVersion: 0.6.0-dev
kubeVersion: ">=1.31.0-0"
keywords: [storage, csi, nvme]
