name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  # The stages that `.ci/run release` adds to the CI run. Together they exceed the time limit of a job.
  release:
    strategy:
      fail-fast: false
      matrix:
        stage: [applications, benchmarks, browser, chaos, cloud, damage, drills, explore, failover, fuzz, interop,
          java, locks, long, mutants, packages, power, readers, soak, story, upgrade, vm, workflows, zookeeper]
    uses: ./.github/workflows/run.yml
    with:
      arguments: ${{ matrix.stage }}
  # Not a stage of .ci/run, because its result depends on the day, and mirrors may refuse it.
  audit:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - run: npm audit
