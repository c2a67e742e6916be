# Tests each change. It has not run on a hosted CI yet.
name: Change
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: change-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  test:
    uses: ./.github/workflows/run.yml
    with:
      command: make workflows && .ci/run
