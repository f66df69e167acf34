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
    timeout-minutes: 90
    env:
      ASHLAR_HISTORY: required
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # test/released builds the first release
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: go mod download
      # As root: the end-to-end tests mount volumes and keep owners of files.
      - run: sudo --preserve-env=PATH,HOME,GOPATH,GOCACHE,ASHLAR_HISTORY .ci/run

  packages:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # upgrades begin with the first release
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: sudo --preserve-env=PATH,HOME,GOPATH,GOCACHE make packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist

  race:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: make race

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: make vulnerabilities
