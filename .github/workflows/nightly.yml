# The long tests. It has not run on a hosted CI yet.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        command:
          - make test-all
          - make compat
          - make applications
          - make stability FOR=1h
          - make sim
          - make arm64
          - make debtest
          # A container starts no service, so nothing else registers the emulator.
          - scripts/deps image-arm64 && update-binfmts --enable qemu-aarch64 && make releasetest
    uses: ./.github/workflows/run.yml
    with:
      command: ${{ matrix.command }}
