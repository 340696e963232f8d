# Lint rules, each with the reason why it is on. What a rule cannot see (layers,
# pure packages, goroutines, sleeping tests, comments, sizes) cmd/slipway/layers_test.go tests.
version: "2"

run:
  build-tags: [e2e, chaos, compat, soak, hosts, stores, bench] # one pass sees the end-to-end tests too

linters:
  default: none
  enable:
    - errcheck # an ignored error is a step that silently did not happen
    - errorlint # errors travel wrapped: == and type assertions stop finding them
    - exhaustive # a switch over states must say what a new state means
    - forbidigo # the bans below
    - govet # printf, copied locks, lost cancels, unkeyed fields of others' structs
    - ineffassign # a value nobody reads is a mistake or a leftover
    - nolintlint # an exception without a reason is no exception
    - staticcheck # real bugs, and API that is going away
    - unused # dead code is read as if it mattered
  settings:
    errcheck:
      exclude-functions:
        # Printing for a person: when the terminal is gone there is nobody to tell.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*text/tabwriter.Writer).Flush
        # Never fail, as documented.
        - (hash.Hash).Write
        - (*strings.Builder).WriteString
        - (*bytes.Buffer).WriteString
    exhaustive:
      # A default says "and all others, on purpose".
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^os\.Exit$
          msg: "only main ends the process; return an error, so that deferred work runs"
        - pattern: ^log\.(Fatal|Panic|Print)
          msg: "only main ends the process, and a *slog.Logger is passed in"
        - pattern: ^context\.(Background|TODO)$
          msg: "take the caller's context: work that nobody can end outlives its reason"
        - pattern: ^slog\.(Default|SetDefault|Debug|Info|Warn|Error)(Context)?$
          msg: "take a *slog.Logger: two servers live in one process"
        - pattern: ^fmt\.Print
          msg: "a library does not own stdout"
    govet:
      enable-all: true
      disable:
        - fieldalignment # order for the reader, not for eight bytes
        - shadow # err in an inner scope is idiomatic
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      checks:
        - all
        - -ST1000 # package comments: layers_test.go
        - -ST1003 # initialisms: generated and foreign names
        - -ST1016 # receiver names
        - -ST1020 # the form of comments
        - -ST1021
        - -ST1022
        - -QF* # matters of taste
  exclusions:
    generated: strict
    presets:
      - std-error-handling # Close of what was read, writes to stderr, os.Remove of leftovers
    rules:
      # Programs and tests are where a context begins and a process ends.
      - linters: [forbidigo]
        path: (^|/)cmd/|_test\.go$|test/[a-z0-9_]+\.go$|^shared/base/needs/
        text: os\.Exit|log\.|context\.|slog\.|fmt\.Print
      # The programs that run inside steps are packed as libraries.
      - linters: [forbidigo]
        path: ^agent/(runs/stepinit|actions/actionsrunner|builds/builder)/
        text: os\.Exit|context\.|fmt\.Print
      # A test may compare with the very error it made, and clean up carelessly.
      - linters: [errcheck]
        path: _test\.go$
        text: Close|Remove|Stop|Kill|Shutdown

formatters:
  enable:
    - gofumpt # gofmt, and one answer to the questions gofmt leaves open
  settings:
    gofumpt:
      module-path: github.com/slipway-ci/slipway
  exclusions:
    generated: strict

issues:
  # All of them at once: three hidden ones come back as three more runs.
  max-issues-per-linter: 0
  max-same-issues: 0
