# The linters of `make lint`. The floors stand here as depguard rules, each
# with its reason, and in test/tidy, which `make test` runs.
version: "2"

run:
  timeout: 10m

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - godot
    - govet
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - usetesting
  settings:
    depguard:
      rules:
        vocabulary:
          files: ["*.go", "!**/*_test.go", "!**/client/**", "!**/cmd/**", "!**/internal/**", "!**/test/**"]
          list-mode: lax
          deny:
            - pkg: github.com/ashlarfs/ashlar/
              desc: floor 0 is the vocabulary of everybody and depends on nobody
            - pkg: github.com
              desc: the vocabulary needs only the standard library
        foundations:
          files: ["**/internal/wire/*.go", "**/internal/acl/*.go", "**/internal/rpc/*.go", "**/internal/socket/*.go", "**/internal/socket/diag/*.go", "**/internal/trust/*.go", "**/internal/rate/*.go", "**/internal/meter/*.go", "**/internal/masterconn/*.go", "**/internal/vfs/**/*.go", "**/internal/clock/*.go", "**/internal/checksum/*.go", "**/internal/config/*.go", "!**/*_test.go"]
          deny: &above_one
            - pkg: github.com/ashlarfs/ashlar/internal/meta
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/replication
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/object
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/consensus
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/kv
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/chunkstore
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/file
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/master$
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/internal/chunkserver
              desc: floor 1 is shared by servers and clients and knows neither
            - pkg: github.com/ashlarfs/ashlar/client
              desc: floor 1 is shared by servers and clients and knows neither
        pure:
          files: ["**/internal/meta/**/*.go", "**/internal/replication/*.go", "!**/*_test.go"]
          deny:
            - pkg: net
              desc: floor 2 decides and does nothing; messages come in as arguments
            - pkg: os
              desc: floor 2 touches no disk; state comes in through an interface
            - pkg: sync
              desc: floor 2 is run by one goroutine and starts none
            - pkg: math/rand
              desc: equal inputs must give equal outputs; seeds and ids come in as arguments
            - pkg: crypto/rand
              desc: equal inputs must give equal outputs; seeds and ids come in as arguments
            - pkg: github.com/ashlarfs/ashlar/internal/vfs
              desc: floor 2 touches no disk; state comes in through an interface
            - pkg: github.com/ashlarfs/ashlar/internal/clock
              desc: floor 2 has no clock; time comes in as an argument
            - pkg: github.com/ashlarfs/ashlar/internal/rpc
              desc: floor 2 has no network; messages come in as arguments
        engines:
          files: ["**/*.go", "!**/internal/consensus/**", "!**/internal/kv/**", "!**/*_test.go"]
          deny:
            - pkg: go.etcd.io/raft
              desc: only consensus knows which library carries the log
            - pkg: github.com/cockroachdb/pebble
              desc: only kv and consensus know the storage engine
        clients:
          files: ["**/internal/object/*.go", "**/internal/file/*.go", "**/internal/file/names/*.go", "**/internal/file/background/*.go", "**/internal/blockdev/*.go", "**/internal/fusefs/*.go", "**/internal/gateway/*.go", "**/internal/address/*.go", "**/internal/scsi/**/*.go", "**/internal/iscsi/**/*.go", "**/internal/nbd/*.go", "**/internal/nfs/**/*.go", "**/internal/tgtadm/*.go", "**/client/*.go", "!**/*_test.go"]
          list-mode: lax
          allow:
            - github.com/ashlarfs/ashlar/internal/meta/namespace # internal/file/names alone: test/tidy
          deny:
            - pkg: github.com/ashlarfs/ashlar/internal/meta
              desc: clients speak to masters by messages; the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/replication
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/consensus
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/kv
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/chunkstore
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/master$
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/chunkserver
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/inspect
              desc: the towers share only floors 0 and 1
        servers:
          files: ["**/internal/meta/**/*.go", "**/internal/replication/*.go", "**/internal/consensus/**/*.go", "**/internal/kv/**/*.go", "**/internal/chunkstore/**/*.go", "**/internal/master/*.go", "**/internal/chunkserver/*.go", "**/internal/inspect/*.go", "!**/*_test.go"]
          deny:
            - pkg: github.com/ashlarfs/ashlar/client
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/object
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/file
              desc: the towers share only floors 0 and 1
            - pkg: github.com/ashlarfs/ashlar/internal/fusefs
              desc: the towers share only floors 0 and 1
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: poll a condition with a deadline, or use a timer with a context
    revive:
      rules:
        - name: exported
          arguments: [disableStutteringCheck]
        - name: package-comments
        - name: context-as-argument
        - name: error-naming
        - name: receiver-naming
    staticcheck:
      # Besides the usual exceptions: advice on form (QF) is not a finding.
      # An error is what was answered, and a bool after it says whether it was answered at all.
      checks: [all, -ST1000, -ST1003, -ST1008, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023, -QF*]
    sloglint:
      no-mixed-args: true
    godot:
      exclude: ['I-\d+$'] # a test ends with the invariants that it holds to
    usetesting:
      os-mkdir-temp: false # what a failed test has made is kept, or lies on a mount
  exclusions:
    presets: [std-error-handling]
    rules:
      - path: _test\.go
        linters: [errcheck, revive]
      - path: (_test\.go|test/)
        linters: [errorlint] # a test names the very error that it expects
      - path: ^test/(sim|damage)/
        linters: [forbidigo] # in the bubble of synctest time does not pass by itself
      - source: <-
        linters: [errcheck] # it is waited for who ends, whatever came of it

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
