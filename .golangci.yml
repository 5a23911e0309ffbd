# The list is short on purpose. Each linter catches a costly kind of mistake, or enforces a
# project rule so that a reader need not remember it.
version: "2"

run:
  build-tags: [grpcnotrace]

linters:
  default: none
  enable:
    - errcheck         # an ignored error on the write path is a lost record
    - govet            # copied locks, lost cancels, printf verbs
    - staticcheck      # bugs and dead ends of every kind
    - ineffassign      # mostly an unchecked err
    - unused           # delete before you generalise
    - errorlint        # errors are wrapped, so == and type assertions miss them
    - nilerr           # returning nil where there was an error
    - bodyclose        # a leaked body is a leaked connection
    - containedctx     # a context is a parameter, never a field
    - gochecknoinits   # twenty nodes share a process: no init
    - depguard         # which package may import which library
    - forbidigo        # exits, prints and sleeps in library code
    - godox            # markers of unfinished work
    - misspell
    - unconvert
    - nolintlint       # an exception names its linter and says why

  settings:
    errcheck:
      exclude-functions:
        # These print messages for a person, so the program has nowhere to report a failure.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        # Closing these cannot lose written data.
        - (*google.golang.org/grpc.ClientConn).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*net/http.Response).Body.Close
        - (io.ReadCloser).Close
    govet:
      enable: [nilness, unusedwrite, waitgroup]
    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF*]
    nolintlint:
      require-explanation: true
      require-specific: true
    godox:
      keywords: [TODO, FIXME, XXX, HACK]
    depguard:
      rules:
        everywhere:
          list-mode: lax
          deny:
            - { pkg: "math/rand$", desc: "math/rand/v2" }
            - { pkg: io/ioutil, desc: "use os or io" }
            - { pkg: github.com/pkg/errors, desc: "use errors or fmt" }
            - { pkg: github.com/golang/protobuf, desc: "google.golang.org/protobuf" }
            - { pkg: github.com/boltdb/bolt, desc: "not used here" }
        no-standard-log:
          list-mode: lax
          files:
            - "!**/internal/cluster/membership/**" # serf and memberlist accept no other logger
            - "!**/internal/process/telemetry/**" # net/http's ErrorLog
            - "!**/test/bench/**" # other logs write to it
            - "!$test"
          deny:
            - { pkg: "log$", desc: "use the hclog logger that the caller passes in" }
        raft-behind-replica:
          list-mode: lax
          files:
            - "!**/internal/replica/**"
            - "!**/internal/node/autopilot/**"
            - "!**/test/crash/**" # it calls raftstore
            - "!**/test/bench/**" # it measures other stores of Raft
          deny:
            - { pkg: github.com/hashicorp/raft, desc: "raft's types stay in replica and autopilot" }
        serf-behind-membership:
          list-mode: lax
          files:
            - "!**/internal/cluster/membership/**"
          deny:
            - { pkg: github.com/hashicorp/serf, desc: "serf's types stay in membership" }
            - { pkg: github.com/hashicorp/memberlist, desc: "memberlist's types stay in membership" }
        codes-in-apierr:
          list-mode: lax
          files:
            - "!$test"
            - "!**/pkg/apierr/**"
            - "!**/pkg/api/**"
            - "!**/internal/wire/node/**"
            - "!**/internal/node/server/**"
            - "!**/internal/base/rpc/rpcserver/**" # it implements the protocol
            # A proxy may receive a transport's status, which has no reason.
            - "!**/pkg/proxy/**"
            - "!**/internal/proxy/**"
            - "!**/internal/wire/kafkaerr/**"
            # telemetry uses the code only to count and log calls.
            - "!**/internal/process/telemetry/**"
            - "!**/test/**"
            - "!**/testutil/**"
          deny:
            - { pkg: google.golang.org/grpc/codes, desc: "branch on the reason from apierr, not on the code" }
        no-test-libraries:
          list-mode: lax
          files:
            - "!$test"
            - "!**/testutil/**"
            - "!**/*test/**"
          deny:
            - { pkg: testing, desc: "belongs in tests" }
            - { pkg: github.com/stretchr/testify, desc: "belongs in tests" }
    forbidigo:
      analyze-types: true
      forbid:
        - { pattern: "^os\\.Exit$", msg: "only main exits: return the error" }
        - { pattern: "^fmt\\.Print(f|ln)?$", msg: "write to the writer you were given" }
        - { pattern: "^print(ln)?$", msg: "write to the writer you were given" }
        - { pattern: "^time\\.(Sleep|After|Tick)$", msg: "wait on an event; a deadline is a context or a stopped timer" }
        - { pattern: "^synctest\\.Test$", msg: "call testutil.Bubble, which keeps the race detector from crashing" }
        - { pattern: "^time\\.Parse(Duration|InLocation)?$", msg: "parse users' input with internal/base/syntax" }
        - { pattern: "^flag\\.(FlagSet\\.)?Duration(Var)?$", msg: "parse users' input with internal/base/syntax" }
        - { pattern: "^(os\\.ReadFile|tls\\.LoadX509KeyPair)$", msg: "give the file a size limit with internal/base/files" }

  exclusions:
    generated: strict
    rules:
      # testing/synctest makes Sleep and After exact in tests. The other exceptions are for
      # programs and test drivers.
      - { path: "_test\\.go$|test/[a-z]+\\.go$", linters: [forbidigo], text: "time\\." }
      - { path: "^test/", linters: [forbidigo], text: "os\\.Exit|fmt\\.Print|`print|time\\." }
      - { path: "^(cmd/(logd|logproxy)|examples|tools)/", linters: [forbidigo], text: "os\\.Exit|fmt\\.Print" }
      # The rules for input apply to the code that takes it from users.
      - { path-except: "^(cmd|config|internal/clients/cli|internal/wire/recordjson|internal/proxy/protocols/httpdoor)/", linters: [forbidigo], text: "with internal/base/syntax" }
      - { path: "_test\\.go$|test(util)?/|^(examples|tools)/", linters: [forbidigo], text: "with internal/base/(syntax|files)" }
      # A deferred Close loses no data: the file is only read, or already synced.
      - { linters: [errcheck], source: "^\\s*defer .*\\.Close\\(\\)" }
      # A test need not check Close after it has only read.
      - { path: "_test\\.go$|^test/", linters: [errcheck], text: "Close" }
      - { path: "_test\\.go$", linters: [containedctx, nilerr] }
      # The dashboards use the schema that older versions of Grafana read too.
      - { linters: [staticcheck], text: "SA1019.*dashboardv2" }
      # v1alpha reflection is deprecated but promised, because older versions of grpcurl use it.
      - { linters: [staticcheck], text: "SA1019.*reflection.*v1alpha" }

formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/logd-io/logd]
  exclusions:
    generated: strict
