# All checks are in .ci/run, which does the same on any machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two start the long run.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    container:
      # The compiler of perf/instructions.baseline: with another, the counts are not compared.
      image: rust:1.100.1-bookworm
      # The fault scenarios make network namespaces and mount small disks.
      options: --privileged --init
    env:
      IS_LONG: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The number of commits chooses the fault scenarios, and the upgrade begins at a release's commit.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: env.IS_LONG == 'false'
        run: .ci/run
        timeout-minutes: 60
      - if: env.IS_LONG == 'true'
        run: .ci/run --long
        timeout-minutes: 240
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: |
            target/ci/*.log
            target/ci/*.png
