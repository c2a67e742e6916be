# Tests and publishes the tag vVERSION. docs/internals/releasing.md lists its settings. It has not run on a hosted CI yet.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
concurrency: release
jobs:
  test:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run
  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    environment: release
    container:
      image: debian:12
      options: --privileged --init # to build the image's Debian layers
    env:
      RELEASE_KEY: ${{ vars.RELEASE_KEY }}
      RELEASE_REGISTRY: ${{ vars.RELEASE_REGISTRY }}
      RELEASE_SITE: ${{ vars.RELEASE_SITE }}
      REGISTRY_AUTH_FILE: /root/registry.json
      HELM_REGISTRY_CONFIG: /root/registry.json
    steps:
      - name: Install git, make and ssh
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make openssh-client
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check the tag and the site
        run: |
          [ "$GITHUB_REF_NAME" = "v$(scripts/version)" ] || { echo "The tag must be v$(scripts/version)."; exit 1; }
          case $RELEASE_SITE in *:*) ;; *) echo "RELEASE_SITE must be HOST:FOLDER, because this machine is discarded."; exit 1 ;; esac
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the tools
        run: |
          scripts/deps release image image-arm64
          update-binfmts --enable qemu-aarch64
      - name: Load the keys, and log in
        env:
          GPG_KEY: ${{ secrets.GPG_KEY }}
          SSH_KEY: ${{ secrets.SSH_KEY }}
          SSH_KNOWN_HOSTS: ${{ vars.SSH_KNOWN_HOSTS }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          umask 077
          printenv GPG_KEY | gpg --batch --import
          mkdir -p /root/.ssh
          printenv SSH_KEY >/root/.ssh/id_ed25519
          printenv SSH_KNOWN_HOSTS >/root/.ssh/known_hosts
          printenv REGISTRY_PASSWORD | skopeo login --username "$REGISTRY_USER" --password-stdin "${RELEASE_REGISTRY%%/*}"
      - run: scripts/deps build && scripts/install-gcc /usr/local && make release
