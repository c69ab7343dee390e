# Runs .ci/run for the other workflows.
name: Run
on:
  workflow_call:
    inputs:
      arguments: { type: string, default: "" }
      runner: { type: string, default: ubuntu-24.04 }
permissions:
  contents: read
jobs:
  run:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 240
    # The stages install Debian 12's packages, and create namespaces, loop devices and overlays.
    container:
      image: buildpack-deps:bookworm
      options: --init --privileged
      volumes: ["/dev:/dev", /tmp]
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: actions/setup-node@v6
        with: { node-version-file: deploy/package/node-version }
      - uses: mamba-org/setup-micromamba@v2
        if: inputs.arguments != ''
        with: { init-shell: none }
      - uses: actions/setup-go@v6
        if: contains(inputs.arguments, 'explore')
        with: { go-version-file: test/interop/explore/go.mod, cache: false }
      - uses: actions/setup-python@v6
        if: contains(inputs.arguments, 'explore')
        with: { python-version: "3.15" }
      - run: git config --global safe.directory '*'
      - run: echo "$ARGUMENTS" | xargs .ci/run
        env:
          ARGUMENTS: ${{ inputs.arguments }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports-${{ job.check_run_id }}
          path: .ci/out
          include-hidden-files: true
