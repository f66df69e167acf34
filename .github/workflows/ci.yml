name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    env:
      ASHLAR_HISTORY: required
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # test/released builds the latest release
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: go mod download
      # As root: the end-to-end tests mount volumes and keep owners of files.
      - run: sudo --preserve-env=PATH,HOME,GOPATH,GOCACHE,ASHLAR_HISTORY .ci/run

  stages:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        stage: [packages, race-client, race-chunkserver, race-master, race-gateway, race-other, vulnerabilities]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the package tests upgrade from the latest release
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: sudo --preserve-env=PATH,HOME,GOPATH,GOCACHE make test-full STAGE=${{ matrix.stage }}
      - if: matrix.stage == 'packages'
        uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist
