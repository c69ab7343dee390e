# Tests a tag and builds its packages. It publishes nothing; see RELEASING.md.
name: Tag
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/pull-request.yml
  release:
    uses: ./.github/workflows/nightly.yml
  package:
    needs: [ci, release]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: actions/setup-node@v6
        with: { node-version-file: deploy/package/node-version }
      - run: npm ci --ignore-scripts
      - run: npm run package -- --release
      - uses: actions/upload-artifact@v7
        with: { name: "packages-${{ runner.arch }}", path: packages }
