# New simulation seeds, and the suites that take too long for every change. The timeout of each job
# is longer than that of its tests, so that a test that hangs prints its stacks.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.run }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.minutes }}
    strategy:
      fail-fast: false
      matrix:
        include:
          # Each run tries new seeds: the run number selects them.
          - { run: "make sim SEED=${{ github.run_number }}00000 FOR=2h", minutes: 180 }
          - { run: make sim-scale, minutes: 340 }
          - { run: make crash, minutes: 90 }
          - { run: make damage-all, minutes: 90 }
          - { run: make chaos DURATION=40m, minutes: 90 }
          - { run: make chaos-disks DURATION=40m, minutes: 90 }
          - { run: make chaos-iscsi DURATION=40m, minutes: 90 }
          - { run: make chaos-nfs DURATION=40m, minutes: 90 }
          - { run: make guests-long, minutes: 90 }
          - { run: make nfstest, minutes: 90 }
          - { run: make backup-peers, minutes: 30 }
          - { run: make applications, minutes: 90 }
          - { run: make backup-scale, minutes: 90 }
          - { run: make database-snapshots, minutes: 60 }
          - { run: make entries, minutes: 200 }
          - { run: make scale, minutes: 180 }
          - { run: make scale-metadata, minutes: 180 }
          - { run: make catalog-scale, minutes: 90 }
          - { run: make placement-sites, minutes: 90 }
          # The benchmarks fail if they are slower than the last commit that the previous run had.
          - { run: 'make bench BENCH="-before $YESTERDAY"', minutes: 90 }
          - { run: 'make bench-iscsi BENCH="-before $YESTERDAY"', minutes: 120 }
          - { run: 'make bench-nfs BENCH="-before $YESTERDAY"', minutes: 120 }
          - { run: 'make bench-s3 BENCH="-before $YESTERDAY -phases large,small"', minutes: 90 }
          - { run: make stall, minutes: 90 }
          - { run: make stall-nfs, minutes: 90 }
          - { run: make smb-long, minutes: 90 }
          - { run: make smb-long SAMBA=backports, minutes: 90 }
          - { run: make soak SOAK=1h, minutes: 100 }
          - { run: make fuzz FUZZ=1m, minutes: 150 }
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: echo "YESTERDAY=$(git rev-list -1 --first-parent --before=25.hours.ago HEAD)" >>"$GITHUB_ENV"
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: sudo --preserve-env=PATH,HOME,GOPATH,GOCACHE ${{ matrix.run }}
      # What is needed to go on: inputs of fuzz targets, schedules and histories of rounds, logs.
      - if: failure()
        run: |
          sudo find . /tmp/ashlar-* -xdev '(' -path '*/testdata/fuzz' -o -name 'seed-*' -o -name 'schedule-*' -o -name '*.log' ')' -print0 |
            sudo tar --create --gzip --file kept.tar.gz --null --files-from -
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: kept-${{ strategy.job-index }}
          path: kept.tar.gz
