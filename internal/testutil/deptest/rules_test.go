package deptest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/deptest"
)

// layers follows the tree in ARCHITECTURE.md. A folder imports only itself and those below it.
var layers = deptest.Layers{
	{"cmd/...", "examples/...", "test/...", "tools/...", "internal/testutil/..."},
	{"pkg/devcluster/..."},
	{"pkg/agent", "pkg/proxy", "pkg/mirror", "pkg/tracing"},

	{"internal/proxy/protocols/..."},
	{"internal/proxy/auth/..."},
	{"internal/proxy/calls/..."},
	{"internal/proxy/routing/..."},
	{"internal/clients/...", "pkg/client", "pkg/audit"},

	{"internal/node/..."},
	{"internal/replica/..."},
	{"internal/replica/leader/..."},
	{"internal/replica/offline/..."},
	{"internal/replica/consensus/..."},
	{"internal/replica/store/..."},
	{"internal/replica/export/..."},
	{"internal/replica/state/..."},

	{"internal/cluster/...", "pkg/discovery/serf"},
	{"internal/process/..."},
	{"config"},
	{"internal/wire/..."},
	{"pkg/commitlog", "pkg/vfs/...", "pkg/discovery/...", "pkg/balance", "pkg/tlsconf"},
	// Every layer may need to return an error of the API, and those name records.
	{"internal/base/...", "pkg/api/...", "pkg/apierr", "internal/wire/record", "internal/wire/node/..."},
}

// never has the rules that the order of the layers does not imply.
var never = map[string]deptest.Never{
	"the proxy links no storage": {
		From: []string{"pkg/proxy", "internal/proxy/...", "cmd/logproxy"},
		To: []string{
			"github.com/hashicorp/raft/...", "github.com/hashicorp/raft-autopilot/...", "pkg/commitlog", "internal/replica/...",
			"pkg/agent", "internal/node/...", "github.com/casbin/casbin/v3/...",
		},
		Why: "a sidecar holds no data, authorizes no calls and must stay small",
	},
	"clients link no server": {
		From: []string{"pkg/audit", "pkg/client", "internal/clients/..."},
		To:   []string{"github.com/hashicorp/raft/...", "github.com/hashicorp/serf/...", "pkg/commitlog", "internal/replica/...", "internal/node/..."},
		Why:  "applications import them",
	},
	"libraries know no command line": {
		From: []string{"pkg/...", "internal/proxy/..."}, To: []string{"internal/clients/cli/...", "internal/clients/sample"},
		Why: "those are outside cmd only because tests need them",
	},
	"only a node's composition knows S3": {
		From: []string{"cmd/logproxy", "pkg/client", "pkg/proxy", "internal/replica", "internal/replica/offline"},
		To:   []string{"github.com/minio/...", "github.com/aws/..."},
		Why:  "the others need at most a bucket.Store",
	},
	"calls do not know control": {
		From: []string{"internal/proxy/calls/...", "internal/proxy/protocols/..."}, To: []string{"internal/proxy/routing/control"},
		Why: "they share route.Table and nothing else",
	},
	"the state machine is deterministic": {
		From: []string{"internal/replica/state/..."}, To: []string{"github.com/hashicorp/raft/...", "internal/base/clock"},
		Why: "it sees entries and nothing else, so that equal entries leave equal machines",
	},
	"the log knows nothing of consensus or transport": {
		From: []string{"pkg/commitlog", "pkg/vfs/..."},
		To:   []string{"github.com/hashicorp/raft/...", "google.golang.org/grpc/...", "pkg/api/..."},
		Why:  "it is a log on a disk, usable without them",
	},
	"gossip cannot touch the log": {
		From: []string{"internal/cluster/..."}, To: []string{"pkg/commitlog"},
		Why: "gossip is a hint and decides nothing",
	},
	"a replica knows no process": {
		From: []string{"internal/replica/..."}, To: []string{"config", "pkg/tlsconf", "internal/process/...", "internal/cluster/..."},
		Why: "its caller passes in the parts that it needs, so that tests can run it in virtual time",
	},
	"programs link no test code": {
		From: []string{"cmd/logd", "cmd/logproxy"}, To: append([]string{"github.com/johannesboyne/gofakes3/..."}, testOnly...),
		Why: "test code stays out of binaries",
	},
}

var neverBoth = deptest.NeverBoth{
	A: "pkg/agent", B: "pkg/proxy", Except: []string{"pkg/devcluster/...", "cmd/logd", "cmd/internal/dev", "cmd/internal/provision", "cmd/internal/standalone", "test/..."},
	Why: "only logd dev and logd serve put a node and a proxy into one process, and provision checks the files of both",
}

// testOnly lists the packages that only support tests.
var testOnly = []string{
	"test/...", "internal/testutil/...", "internal/base/limits/throttle/throttletest", "internal/base/rpc/rpcserver/rpcservertest",
	"internal/clients/cli/clitest", "internal/cluster/membership/membershiptest", "internal/proxy/protocols/forward/forwardtest",
	"internal/wire/recordjson/recordjsontest", "pkg/devcluster/clustertest",
}

var only = map[string]deptest.Only{
	"testing": {Library: "testing/...", By: testOnly, Why: "test code stays out of binaries"},
	"testify": {Library: "github.com/stretchr/testify/...", By: testOnly, Why: "test code stays out of binaries"},
	"flag":    {Library: "flag", By: []string{"cmd/logd", "cmd/logproxy", "cmd/internal/admincmd", "config", "internal/clients/cli", "cmd/internal/validate", "internal/clients/cli/clitest", "internal/base/syntax", "internal/testutil/suite", "examples/...", "test/...", "tools/dist"}, Why: "the logic of a command takes plain options"},
	"porcupine": {
		Library: "github.com/anishathalye/porcupine/...", By: []string{"test/history/linear"},
		Why: "it is a second opinion on histories, for tests only",
	},
	"raft": {
		Library: "github.com/hashicorp/raft/...", By: []string{"internal/replica/...", "internal/node/autopilot", "test/crash"},
		Why: "only replica gives access to consensus, so the library stays replaceable",
	},
	"raft-autopilot": {Library: "github.com/hashicorp/raft-autopilot/...", By: []string{"internal/node/autopilot"}, Why: "it has one wrapper"},
	"serf":           {Library: "github.com/hashicorp/serf/...", By: []string{"internal/cluster/membership/..."}, Why: "membership hides the library behind plain values"},
	"memberlist":     {Library: "github.com/hashicorp/memberlist/...", By: []string{"internal/cluster/membership/..."}, Why: "membership hides the library behind plain values"},
	"grpc-proxy":     {Library: "github.com/mwitkow/grpc-proxy/...", By: []string{"pkg/proxy"}, Why: "it passes through what the proxy does not know"},
	"connect":        {Library: "connectrpc.com/connect/...", By: []string{"internal/proxy/protocols/httpdoor"}, Why: "the services know gRPC only"},
	"casbin":         {Library: "github.com/casbin/casbin/v3/...", By: []string{"internal/node/authz"}, Why: "authz makes the access decisions, and could use another library"},
	"btree":          {Library: "github.com/google/btree", By: []string{"internal/base/sorted"}, Why: "sorted keeps its generic types out of other packages' builds"},
	"jose":           {Library: "github.com/go-jose/go-jose/v4/...", By: []string{"internal/proxy/auth/oidc", "internal/testutil/issuertest"}, Why: "one package decides which JWT is valid"},
	"otel-sdk":       {Library: "go.opentelemetry.io/otel/sdk/...", By: []string{"internal/process/telemetry"}, Why: "other packages start spans, but do not export them"},
	"otelgrpc":       {Library: "go.opentelemetry.io/contrib/...", By: []string{"internal/process/telemetry"}, Why: "only telemetry instruments gRPC"},
	"hcl":            {Library: "github.com/hashicorp/hcl/v2/...", By: []string{"config", "test/..."}, Why: "the others see the decoded structs"},
}

func TestImportRules(t *testing.T) {
	g := load(t)

	t.Run("layers", func(t *testing.T) { reportViolations(t, layers.Check(g, "internal/testutil/...")) })
	for name, rule := range never {
		t.Run(name, func(t *testing.T) { reportViolations(t, rule.Check(g)) })
	}
	t.Run("one process, one role", func(t *testing.T) { reportViolations(t, neverBoth.Check(g)) })
	for name, rule := range only {
		t.Run(name+" has only allowed importers", func(t *testing.T) { reportViolations(t, rule.Check(g)) })
	}
	t.Run("names", func(t *testing.T) { reportViolations(t, g.Names("util", "utils", "common", "types", "core")) })
	t.Run("package comments", func(t *testing.T) { reportViolations(t, g.Undocumented()) })
}

func reportViolations(t *testing.T, violations []string) {
	t.Helper()
	for _, b := range violations {
		t.Error(b)
	}
}

func load(t *testing.T) deptest.Graph {
	t.Helper()
	g, err := deptest.Load(readFolders(t))
	require.NoError(t, err)
	require.NotEmpty(t, g.Ours(), "no package of the module was found")
	return g
}

// readFolders returns the module's root. The go command caches a passing test by the files that the test process itself has
// read, and go list is another process. Without this walk, a new import would go unnoticed until the cache is emptied.
func readFolders(t *testing.T) string {
	t.Helper()
	root := filepath.Join("..", "..", "..")
	_, err := os.Stat(filepath.Join(root, "go.mod"))
	require.NoError(t, err, "the module's root moved")

	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && (d.Name() == "bin" || d.Name() == "dist" || d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		}
		return nil
	}))
	return root
}
