name: Pull request
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/run.yml
  arm64:
    uses: ./.github/workflows/run.yml
    with: { runner: ubuntu-24.04-arm }
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    # macOS is only for development, so a failure does not block a release.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: actions/setup-node@v6
        with: { node-version-file: deploy/package/node-version }
      # The NFS tests connect from a second loopback address.
      - run: sudo ifconfig lo0 alias 127.0.0.2
      - run: npm ci
      - run: npm test
