# The linters of `make lint`. The import rule is in docs/internals/architecture.md, and test/tidy checks it.
version: "2"

run:
  build-tags: [integration]

linters:
  default: none
  enable:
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
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: poll a condition with a deadline, or use a timer with a context
    revive:
      rules:
        - name: exported
          # The methods of an interface are documented at the interface.
          arguments: [disableStutteringCheck, disableChecksOnMethods]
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
