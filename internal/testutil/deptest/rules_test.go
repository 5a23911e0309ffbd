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

// importTable is the package table of the design. It lists the module's packages that each package may import directly.
// The rows of the replica follow from its layers; see replicaRows.
var importTable = deptest.May{
	// The rule "the proxy links no storage" limits the packages of the command line that logproxy imports.
	{Package: "cmd/logd", Imports: []string{
		"internal/recordjson", "pkg/apierr", "pkg/audit", "cmd/internal/...", "internal/cli", "config", "pkg/agent", "pkg/devcluster", "pkg/client/...", "pkg/api/...",
		"pkg/replica/...", "pkg/vfs/...", "pkg/membership", "pkg/bootstrap", "pkg/record", "pkg/mirror", "internal/erase",
	}},
	{Package: "cmd/logproxy", Imports: []string{"cmd/internal/...", "internal/cli", "config", "pkg/proxy", "pkg/client/...", "pkg/api/...", "pkg/apierr"}},
	{Package: "cmd/internal/...", Imports: []string{"cmd/internal/...", "config", "internal/...", "pkg/..."}},
	{Package: "internal/cli/...", Imports: []string{"pkg/record", "internal/cli", "pkg/client", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/sample", Imports: []string{"pkg/client", "pkg/api/..."}},
	{Package: "config", Imports: []string{"pkg/record"}},

	{Package: "pkg/api/..."},
	{Package: "pkg/apierr", Imports: []string{"pkg/api/...", "pkg/record"}},
	{Package: "pkg/audit", Imports: []string{"pkg/client", "pkg/api/...", "pkg/apierr", "pkg/record", "internal/erase", "internal/recordjson"}},
	{Package: "pkg/client/...", Imports: []string{"pkg/client/...", "pkg/api/...", "pkg/apierr", "pkg/balance", "pkg/record", "internal/scan", "internal/erase"}},

	{Package: "pkg/record"},
	{Package: "pkg/vfs/...", Imports: []string{"pkg/vfs/..."}},
	{Package: "internal/limits/throttle/throttletest", Imports: []string{"pkg/apierr"}},
	{Package: "internal/testutil/...", Imports: []string{"pkg/..."}},
	{Package: "pkg/commitlog/...", Imports: []string{"pkg/commitlog/...", "pkg/vfs/..."}},
	{Package: "pkg/membership/...", Imports: []string{"pkg/membership/...", "pkg/vfs"}},
	{Package: "pkg/bootstrap/...", Imports: []string{"pkg/vfs"}},
	{Package: "pkg/autopilot", Imports: []string{"pkg/replica/packer", "pkg/membership", "pkg/replica", "pkg/replica/identity"}},
	{Package: "pkg/mirror", Imports: []string{"pkg/replica/kafkaconf", "pkg/replica/jobs", "config", "pkg/api/...", "pkg/apierr", "pkg/certwatch", "pkg/client", "pkg/record", "pkg/replica/entry"}},
	{Package: "pkg/authz", Imports: []string{"pkg/record"}},
	{Package: "pkg/tlsconf/...", Imports: []string{"pkg/tlsconf"}},
	{Package: "pkg/certwatch", Imports: []string{"pkg/tlsconf"}},
	{Package: "pkg/server/...", Imports: []string{"pkg/replica/coordinator", "pkg/replica/kafkaconf", "pkg/replica/manifest", "pkg/replica/packer", "pkg/replica/pack", "pkg/replica/jobs", "pkg/server/...", "pkg/api/...", "pkg/apierr", "pkg/authz", "pkg/commitlog", "pkg/replica", "pkg/replica/catalog", "pkg/replica/dispatch", "pkg/replica/entry", "pkg/replica/export", "pkg/replica/machine", "pkg/replica/identity", "pkg/replica/repair", "pkg/bootstrap", "pkg/record"}},
	{Package: "pkg/agent/...", Imports: []string{
		"pkg/agent/...", "config", "pkg/replica/bucket/...", "pkg/api/...", "pkg/apierr", "pkg/authz", "pkg/autopilot", "pkg/bootstrap", "pkg/certwatch", "pkg/commitlog",
		"pkg/membership", "pkg/raftstore", "pkg/record", "pkg/replica", "pkg/replica/datadir", "pkg/replica/identity", "pkg/replica/offline", "pkg/replica/repair",
		"pkg/replica/catalog", "pkg/replica/dispatch", "pkg/replica/entry", "pkg/replica/jobs", "pkg/replica/machine", "pkg/replica/packer", "pkg/replica/retention", "pkg/server", "pkg/vfs", "pkg/discovery/zk", "pkg/registrar",
	}},
	{Package: "pkg/registrar", Imports: []string{"config", "pkg/discovery/zk"}},

	{Package: "pkg/discovery/serf", Imports: []string{"pkg/discovery", "pkg/membership"}},
	{Package: "pkg/discovery/zk/zktest", Imports: []string{"pkg/discovery/zk"}},
	{Package: "pkg/discovery/...", Imports: []string{"pkg/discovery"}},
	{Package: "pkg/balance/...", Imports: []string{"pkg/balance"}},
	{Package: "pkg/proxy/route", Imports: []string{"pkg/balance", "pkg/discovery", "pkg/record"}},
	{Package: "pkg/proxy/upstream", Imports: []string{"pkg/proxy/route", "pkg/discovery"}},
	{Package: "pkg/proxy/control", Imports: []string{"pkg/proxy/internal/slow", "pkg/proxy/route", "pkg/proxy/upstream", "pkg/discovery", "pkg/balance", "pkg/apierr", "pkg/api/...", "pkg/record"}},
	{Package: "pkg/proxy/relay", Imports: []string{"pkg/proxy/route", "pkg/apierr", "pkg/record"}},
	{Package: "pkg/proxy/session", Imports: []string{"pkg/apierr", "pkg/record"}},
	{Package: "pkg/proxy/produce", Imports: []string{"pkg/proxy/leader", "pkg/proxy/relay", "pkg/proxy/session", "pkg/proxy/route", "pkg/api/...", "pkg/apierr", "pkg/record"}},
	{Package: "pkg/proxy/consume", Imports: []string{"pkg/proxy/internal/hedge", "pkg/proxy/leader", "pkg/proxy/relay", "pkg/proxy/session", "pkg/proxy/route", "pkg/api/...", "pkg/apierr", "pkg/balance", "pkg/record"}},
	{Package: "pkg/proxy/leader", Imports: []string{"pkg/record", "pkg/proxy/relay", "pkg/proxy/route", "pkg/apierr"}},
	{Package: "pkg/proxy/consumer", Imports: []string{"pkg/record", "pkg/proxy/leader", "pkg/proxy/relay", "pkg/proxy/session", "pkg/proxy/route", "pkg/api/...", "pkg/apierr"}},
	{Package: "pkg/proxy/manage", Imports: []string{"pkg/proxy/leader", "pkg/proxy/relay", "pkg/api/...", "pkg/apierr"}},
	{Package: "pkg/proxy/forward", Imports: []string{"pkg/proxy/consumer", "pkg/proxy/manage", "pkg/proxy/produce", "pkg/proxy/consume", "pkg/proxy/relay", "pkg/proxy/session", "pkg/api/..."}},
	{Package: "pkg/proxy/forward/forwardtest", Imports: []string{"pkg/proxy/forward", "pkg/proxy/relay", "pkg/proxy/route", "pkg/api/...", "pkg/apierr", "pkg/balance", "pkg/record"}},
	{Package: "pkg/proxy/inproc"},
	{Package: "pkg/proxy/tokens", Imports: []string{"pkg/apierr"}},
	{Package: "pkg/proxy/internal/hedge"},
	{Package: "pkg/proxy/internal/slow", Imports: []string{"pkg/record"}},
	{Package: "pkg/proxy/internal/oidc", Imports: []string{"config", "pkg/proxy/tokens", "pkg/apierr"}},
	{Package: "pkg/proxy/internal/caller", Imports: []string{"pkg/proxy/internal/oidc", "pkg/proxy/tokens", "pkg/apierr", "pkg/record"}},
	{Package: "pkg/proxy/internal/kafka/...", Imports: []string{
		"pkg/proxy/internal/...", "pkg/proxy/produce", "pkg/proxy/consume", "pkg/proxy/leader", "pkg/proxy/relay", "pkg/proxy/route", "pkg/proxy/session",
		"pkg/api/...", "pkg/apierr", "pkg/record",
	}},
	{Package: "pkg/proxy/httpdoor", Imports: []string{"pkg/proxy/internal/oidc", "pkg/proxy/internal/caller", "pkg/proxy/inproc", "pkg/proxy/tokens", "pkg/api/...", "pkg/apierr", "pkg/record", "internal/recordjson", "internal/scan", "internal/erase", "internal/console"}},
	{Package: "pkg/proxy", Imports: []string{
		"pkg/proxy/...", "config", "pkg/api/...", "pkg/apierr", "pkg/balance", "pkg/certwatch", "pkg/discovery/...", "pkg/membership", "pkg/record", "pkg/registrar",
	}},

	{Package: "pkg/telemetry", Imports: []string{"internal/version"}},
	{Package: "pkg/devcluster/clustertest", Imports: []string{"pkg/devcluster", "pkg/client"}},
	{Package: "pkg/devcluster", Imports: []string{"config", "pkg/agent", "pkg/membership", "pkg/proxy", "pkg/replica", "pkg/client/...", "pkg/api/...", "pkg/vfs/..."}},
	{Package: "internal/settings/named", Imports: []string{"config", "pkg/discovery/zk"}},
	{Package: "internal/observe/adminpage", Imports: []string{"pkg/record"}},
	{Package: "internal/rpc/apiconf", Imports: []string{"pkg/api/...", "pkg/apierr", "pkg/record"}},
	{Package: "internal/rpc/batched", Imports: []string{"pkg/api/...", "pkg/record"}},
	{Package: "internal/rpc/aclrule", Imports: []string{"pkg/record"}},
	{Package: "internal/rpc/kafkaerr", Imports: []string{"pkg/api/...", "pkg/apierr"}},
	{Package: "internal/rpc/placement", Imports: []string{"pkg/api/...", "pkg/record"}},
	{Package: "internal/rpc/joberr", Imports: []string{"pkg/api/...", "pkg/apierr"}},
	{Package: "internal/rpc/largerecord", Imports: []string{"pkg/apierr", "pkg/record"}},
	{Package: "internal/rpc/recorderr", Imports: []string{"pkg/apierr", "pkg/record"}},
	{Package: "internal/limits/membudget", Imports: []string{"pkg/apierr"}},
	{Package: "internal/settings/reload", Imports: []string{"config"}},
	{Package: "internal/rpc/jobrange", Imports: []string{"pkg/record", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/rpc/tunnel", Imports: []string{"pkg/api/...", "pkg/apierr", "pkg/client", "pkg/record"}},
	{Package: "internal/rpc/tokenerr", Imports: []string{"pkg/apierr"}},
	{Package: "internal/rpc/topiclist", Imports: []string{"pkg/apierr", "pkg/record", "pkg/api/..."}},
	{Package: "internal/recordjson", Imports: []string{"pkg/api/...", "pkg/record"}},
	{Package: "internal/erase", Imports: []string{"pkg/api/...", "pkg/apierr", "pkg/record"}},
	{Package: "internal/scan", Imports: []string{"pkg/record", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/..."},

	{Package: "examples/...", Imports: []string{"pkg/audit", "config", "pkg/authz", "pkg/api/...", "pkg/apierr", "pkg/client"}},
	{Package: "tools/dist"},
	{Package: "tools/monitoring"},
	{Package: "test/...", Imports: []string{"test/...", "config", "pkg/...", "internal/cli/..."}},
}

// alwaysAllowed lists the packages that every package may import. The rules below limit pkg/tlsconf and pkg/telemetry
// to packages that assemble a program or implement a transport.
var alwaysAllowed = []string{
	"pkg/tlsconf", "pkg/telemetry", "internal/clock", "internal/compressed", "internal/cron", "internal/files", "internal/limits/...", "internal/net/...", "internal/observe/...", "internal/rpc/...",
	"internal/atrest", "internal/settings/...", "internal/syntax", "internal/testutil/...", "internal/wait",
}

// dataPath are the packages that a client's calls go through in a proxy.
var dataPath = []string{"pkg/proxy/forward", "pkg/proxy/leader", "pkg/proxy/consumer", "pkg/proxy/manage", "pkg/proxy/produce", "pkg/proxy/consume", "pkg/proxy/session", "pkg/proxy/relay"}

var never = map[string]deptest.Never{
	"helpers know neither a node nor a proxy": {
		From: []string{"internal/..."},
		To: []string{
			"pkg/agent/...", "pkg/server/...", "pkg/replica/...", "pkg/raftstore/...", "pkg/commitlog/...", "pkg/vfs/...", "pkg/membership/...",
			"pkg/authz", "pkg/proxy/...",
		},
		Why: "both are built on the helpers; the workflow of a command belongs in cmd/internal",
	},
	"helpers know only the API and records": {
		From: []string{"internal/..."},
		// These extend the client or the settings for several packages.
		Except: []string{"internal/cli/...", "internal/sample", "internal/rpc/tunnel", "internal/settings/named", "internal/settings/reload", "internal/testutil/admintest"},
		To:     []string{"config", "pkg/client/...", "pkg/balance/...", "pkg/discovery/...", "pkg/tlsconf/...", "pkg/telemetry/..."},
		Why:    "imports between internal and pkg run one way",
	},
	"libraries know no command line": {
		From: []string{"config", "pkg/..."}, To: []string{"internal/cli/...", "internal/sample"},
		Why: "those are outside cmd only because tests need them",
	},
	"the proxy links no storage": {
		From: []string{"pkg/proxy/...", "cmd/logproxy"},
		To: []string{
			"github.com/hashicorp/raft/...", "github.com/hashicorp/raft-autopilot/...", "pkg/commitlog/...", "pkg/raftstore/...", "pkg/replica/...",
			"pkg/agent/...", "pkg/server/...", "github.com/casbin/casbin/v3/...",
		},
		Why: "a sidecar holds no data, authorizes no calls and must stay small",
	},
	"only a node's composition knows S3": {
		From: []string{"cmd/logproxy", "config", "pkg/client/...", "pkg/proxy/...", "pkg/replica", "pkg/replica/offline"}, To: []string{"github.com/minio/..."},
		Why: "the others need at most a bucket.Store",
	},
	"the fake S3 server does not ship": {
		From: []string{"cmd/..."}, To: []string{"github.com/johannesboyne/gofakes3/..."},
		Why: "test code stays out of binaries",
	},
	"the data path does not know control": {
		From: dataPath, To: []string{"pkg/proxy/control"},
		Why: "they share route.Table and nothing else",
	},
	"control does not know the data path": {
		From: []string{"pkg/proxy/control"}, To: dataPath,
		Why: "they share route.Table and nothing else",
	},
	"the state machine is deterministic": {
		From: upTo("state"), To: []string{"pkg/raftstore/...", "github.com/hashicorp/raft/..."},
		Why: "it sees entries and nothing else, so that equal entries leave equal machines",
	},
	"the log knows nothing of consensus or transport": {
		From: []string{"pkg/commitlog/...", "pkg/vfs/..."},
		To:   []string{"github.com/hashicorp/raft/...", "google.golang.org/grpc/...", "pkg/api/..."},
		Why:  "it is a log on a disk, usable without them",
	},
	"gossip cannot touch the log": {
		From: []string{"pkg/membership/..."}, To: []string{"pkg/replica/...", "pkg/raftstore/...", "pkg/commitlog/..."},
		Why: "gossip is a hint and decides nothing",
	},
	"clients link no server": {
		From: []string{"pkg/audit", "pkg/client/...", "pkg/apierr", "pkg/api/..."},
		To:   []string{"github.com/hashicorp/raft/...", "github.com/hashicorp/serf/...", "pkg/commitlog/...", "pkg/replica/...", "pkg/server/...", "pkg/proxy/..."},
		Why:  "they are promised to importers and stay light",
	},
	"only compositions and transports know certificates and telemetry": {
		From: []string{
			"config", "pkg/api/...", "pkg/apierr", "pkg/vfs/...", "pkg/commitlog/...", "pkg/raftstore/...", "pkg/replica/...",
			"pkg/bootstrap/...", "pkg/balance/...", "pkg/authz", "pkg/proxy/route",
		},
		To:  []string{"pkg/tlsconf/...", "pkg/telemetry/..."},
		Why: "their callers pass in the parts that they need",
	},
	"nothing that ships knows the tests' harness": {
		From: []string{"cmd/...", "config", "internal/...", "pkg/..."}, To: []string{"test/..."},
		Why: "test code stays out of binaries",
	},
}

var neverBoth = deptest.NeverBoth{
	A: "pkg/agent", B: "pkg/proxy", Except: []string{"pkg/devcluster/...", "cmd/logd", "cmd/internal/dev", "cmd/internal/provision", "cmd/internal/standalone", "test/..."},
	Why: "only logd dev and logd serve put a node and a proxy into one process, and provision checks the files of both",
}

// testOnly lists the packages that only support tests.
var testOnly = []string{
	"test/...", "internal/testutil/...", "internal/limits/throttle/throttletest", "internal/cli/clitest", "pkg/tlsconf/tlstest", "pkg/balance/balancetest", "pkg/discovery/discoverytest", "pkg/discovery/dns/dnstest", "pkg/discovery/zk/zktest",
	"pkg/proxy/forward/forwardtest", "pkg/membership/membershiptest", "internal/rpc/rpcserver/rpcservertest",
	"pkg/devcluster/clustertest",
}

var only = map[string]deptest.Only{
	"testing": {Library: "testing/...", By: testOnly, Why: "test code stays out of binaries"},
	"testify": {Library: "github.com/stretchr/testify/...", By: testOnly, Why: "test code stays out of binaries"},
	"flag":    {Library: "flag", By: []string{"cmd/logd", "cmd/logproxy", "cmd/internal/admincmd", "config", "internal/cli", "cmd/internal/validate", "internal/cli/clitest", "internal/syntax", "examples/...", "test/...", "tools/dist"}, Why: "the logic of a command takes plain options"},
	"porcupine": {
		Library: "github.com/anishathalye/porcupine/...", By: []string{"test/history/linear"},
		Why: "it is a second opinion on histories, for tests only",
	},
	"raft": {
		Library: "github.com/hashicorp/raft/...", By: []string{"pkg/replica/...", "pkg/raftstore/...", "pkg/autopilot", "test/crash"},
		Why: "only replica gives access to consensus, so the library stays replaceable",
	},
	"raft-autopilot": {Library: "github.com/hashicorp/raft-autopilot/...", By: []string{"pkg/autopilot"}, Why: "it has one wrapper"},
	"serf":           {Library: "github.com/hashicorp/serf/...", By: []string{"pkg/membership/..."}, Why: "membership hides the library behind plain values"},
	"memberlist":     {Library: "github.com/hashicorp/memberlist/...", By: []string{"pkg/membership/..."}, Why: "membership hides the library behind plain values"},
	"grpc-proxy":     {Library: "github.com/mwitkow/grpc-proxy/...", By: []string{"pkg/proxy"}, Why: "it passes through what the proxy does not know"},
	"connect":        {Library: "connectrpc.com/connect/...", By: []string{"pkg/proxy/httpdoor"}, Why: "the services know gRPC only"},
	"casbin":         {Library: "github.com/casbin/casbin/v3/...", By: []string{"pkg/authz"}, Why: "authz makes the access decisions, and could use another library"},
	"jose":           {Library: "github.com/go-jose/go-jose/v4/...", By: []string{"pkg/proxy/internal/oidc", "internal/testutil/issuertest"}, Why: "one package decides which JWT is valid"},
	"otel-sdk":       {Library: "go.opentelemetry.io/otel/sdk/...", By: []string{"pkg/telemetry"}, Why: "other packages start spans, but do not export them"},
	"otelgrpc":       {Library: "go.opentelemetry.io/contrib/...", By: []string{"pkg/telemetry"}, Why: "only telemetry instruments gRPC"},
	"hcl":            {Library: "github.com/hashicorp/hcl/v2/...", By: []string{"config", "test/..."}, Why: "the others see the decoded structs"},
}

func TestImportRules(t *testing.T) {
	g := load(t)

	t.Run("import table", func(t *testing.T) { reportViolations(t, append(replicaRows(), importTable...).Check(g, alwaysAllowed)) })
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
	root := filepath.Join("..", "..", "..")
	_, err := os.Stat(filepath.Join(root, "go.mod"))
	require.NoError(t, err, "the module's root moved")

	// The go command caches a passing test by the files that the test process itself has read, and go
	// list is another process. So read the folders here. Otherwise a new import elsewhere would go
	// unnoticed until the cache is emptied.
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && (d.Name() == "bin" || d.Name() == "dist" || d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		}
		return nil
	}))

	g, err := deptest.Load(root)
	require.NoError(t, err)
	require.NotEmpty(t, g.Ours(), "no package of the module was found")
	return g
}
