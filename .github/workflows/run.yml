# Runs one test command as root in Debian 12, for the other workflows. It has not run on a hosted CI yet.
name: Run
on:
  workflow_call:
    inputs:
      command:
        required: true
        type: string
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: debian:12
      # The tests make namespaces, mounts and loop devices, keep files in /dev/shm, and need their orphans reaped.
      # Docker's own /dev lacks loop devices that are made later, and its /dev/shm is noexec, which user-mode Linux refuses.
      options: --privileged --init --volume /dev:/dev --tmpfs /dev/shm:exec,size=8g
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # earlier releases are built from the history
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: make deps && scripts/install-gcc /usr/local
      - uses: actions/cache@v4
        id: guest
        with:
          path: build/uml/linux
          key: guest-${{ hashFiles('tests/uml/**') }}
      - if: steps.guest.outputs.cache-hit != 'true'
        run: make guest
      - run: ${{ inputs.command }}
      - if: failure()
        run: tail -n 200 build/test-logs/*.log || true
