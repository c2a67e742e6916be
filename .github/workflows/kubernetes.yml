# The chart with its pinned sidecar images under kind, and Kubernetes' external storage suite. It has not run on a hosted CI yet.
name: Kubernetes
on:
  schedule:
    - cron: "43 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  sidecars:
    uses: ./.github/workflows/run.yml
    with:
      command: make sidecars
  storage-suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      KUBERNETES: v1.34.3
      NODE_DIGEST: sha256:08497ee19eace7b4b5348db5c6a1591d7752b164530a36f855cb0f2bdcbadd48 # of kind v0.31.0
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Load NVMe/TCP
        run: |
          sudo apt-get update
          sudo modprobe nvme-tcp || { sudo apt-get install -y "linux-modules-extra-$(uname -r)" && sudo modprobe nvme-tcp; }
      # One node, because kind's nodes share a kernel, and would see each other's volumes. Its own /dev would not get new devices.
      - name: Describe the cluster
        run: |
          cat >"$RUNNER_TEMP/kind.yaml" <<END
          kind: Cluster
          apiVersion: kind.x-k8s.io/v1alpha4
          nodes:
            - role: control-plane
              image: kindest/node:$KUBERNETES@$NODE_DIGEST
              extraMounts: [{hostPath: /dev, containerPath: /dev}]
          END
      - uses: helm/kind-action@v1
        with:
          version: v0.31.0
          kubectl_version: ${{ env.KUBERNETES }}
          cluster_name: oxbow
          config: ${{ runner.temp }}/kind.yaml
      - name: Build the image
        run: |
          docker build -f Containerfile -t oxbow:e2e .
          kind load docker-image --name oxbow oxbow:e2e
      # The pool is sparse, and the suite's claims stay almost empty.
      - name: Install the chart
        run: |
          scripts/tool helm install oxbow deploy/helm/oxbow --namespace oxbow --create-namespace --wait --wait-for-jobs --timeout 10m \
            --set image.repository=oxbow,image.tag=e2e,controller.replicas=1 --set-json 'pools=[{"name": "default", "size": "64Gi"}]'
          scripts/tool helm test oxbow --namespace oxbow
      - name: Get the suite
        working-directory: ${{ runner.temp }}
        run: |
          url=https://dl.k8s.io/release/$KUBERNETES/kubernetes-test-linux-amd64.tar.gz
          curl -fsSL -o suite.tar.gz "$url"
          echo "$(curl -fsSL "$url.sha256")  suite.tar.gz" | sha256sum --check
          tar -xf suite.tar.gz --strip-components=3 kubernetes/test/bin/e2e.test kubernetes/test/bin/ginkgo
      - name: Run the suite
        working-directory: ${{ runner.temp }}
        run: |
          suite() {
            ./ginkgo --procs=4 --timeout=1h --no-color --fail-on-empty --focus="External.Storage.*$1" --skip="\[Disruptive\]|\[Serial\]$2" ./e2e.test -- \
              -kubeconfig="$HOME/.kube/config" -storage.testdriver="$GITHUB_WORKSPACE/tests/kubernetes/e2e_driver.yaml"
          }
          suite '' '|\[Feature:'
          suite '\[Feature:VolumeSnapshotDataSource\]' ''
      - if: failure()
        run: |
          kubectl get pods,pvc,pv --all-namespaces
          for workload in daemonset/oxbow-node deployment/oxbow-controller; do
            kubectl logs --namespace oxbow --all-containers --prefix --tail 500 "$workload"
          done
