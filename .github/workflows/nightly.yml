# Every stage of `make test-full`, at its full size. The list is in test/runner/stages.go. The timeout
# of each job exceeds its stage's limit, so that a test that hangs prints its stacks.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - id: list
        shell: bash
        run: go run ./test/runner -names full | jq -Rnr '"stages=\([inputs])"' >>"$GITHUB_OUTPUT"

  long:
    needs: list
    name: ${{ matrix.stage }}
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      # A benchmark fails if it is slower than the last commit that the previous run had.
      - if: startsWith(matrix.stage, 'bench')
        run: echo "ARGS=-before=$(git rev-list -1 --first-parent --before=25.hours.ago HEAD)" >>"$GITHUB_ENV"
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - if: matrix.stage == 'kubernetes'
        uses: mamba-org/setup-micromamba@v2
      - run: sudo --preserve-env=PATH,HOME,GOPATH,GOCACHE make test-long STAGE=${{ matrix.stage }} ARGS="$ARGS"
      # What is needed to go on: inputs of fuzz targets, schedules and histories of rounds, logs.
      - if: failure()
        run: |
          sudo find . /tmp/ashlar-* -xdev '(' -path '*/testdata/fuzz' -o -name 'seed-*' -o -name 'schedule-*' -o -name '*.log' ')' -print0 |
            sudo tar --create --gzip --file kept.tar.gz --null --files-from -
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: kept-${{ matrix.stage }}
          path: kept.tar.gz
