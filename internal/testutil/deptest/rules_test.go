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
		"internal/wire/recordjson", "pkg/apierr", "pkg/audit", "cmd/internal/...", "internal/clients/cli", "config", "pkg/agent", "pkg/devcluster", "pkg/client/...", "pkg/api/...",
		"internal/replica/...", "pkg/vfs/...", "internal/cluster/membership", "internal/node/bootstrap", "internal/wire/record", "pkg/mirror", "internal/clients/erase",
	}},
	{Package: "cmd/logproxy", Imports: []string{"cmd/internal/...", "internal/clients/cli", "config", "pkg/proxy", "pkg/client/...", "pkg/api/...", "pkg/apierr"}},
	{Package: "cmd/internal/...", Imports: []string{"cmd/internal/...", "config", "internal/...", "pkg/..."}},
	{Package: "internal/clients/cli/...", Imports: []string{"internal/wire/record", "internal/clients/cli", "pkg/client", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/clients/sample", Imports: []string{"pkg/client", "pkg/api/..."}},
	{Package: "config", Imports: []string{"internal/wire/record"}},

	{Package: "pkg/api/..."},
	{Package: "pkg/apierr", Imports: []string{"pkg/api/...", "internal/wire/record"}},
	{Package: "pkg/audit", Imports: []string{"pkg/client", "pkg/api/...", "pkg/apierr", "internal/wire/record", "internal/clients/erase", "internal/wire/recordjson"}},
	{Package: "pkg/client/...", Imports: []string{"pkg/client/...", "pkg/api/...", "pkg/apierr", "pkg/balance", "internal/wire/record", "internal/clients/scan", "internal/clients/erase"}},

	{Package: "internal/wire/record"},
	{Package: "pkg/vfs/...", Imports: []string{"pkg/vfs/..."}},
	{Package: "internal/base/limits/throttle/throttletest", Imports: []string{"pkg/apierr"}},
	{Package: "internal/testutil/...", Imports: []string{"pkg/..."}},
	{Package: "pkg/commitlog/...", Imports: []string{"pkg/commitlog/...", "pkg/vfs/..."}},
	{Package: "internal/cluster/membership/...", Imports: []string{"internal/cluster/membership/...", "pkg/vfs"}},
	{Package: "internal/node/bootstrap/...", Imports: []string{"pkg/vfs"}},
	{Package: "internal/node/autopilot", Imports: []string{"internal/replica/leader/packer", "internal/cluster/membership", "internal/replica", "internal/replica/state/identity"}},
	{Package: "pkg/mirror", Imports: []string{"internal/replica/state/kafkaconf", "internal/replica/state/jobs", "config", "pkg/api/...", "pkg/apierr", "internal/process/certwatch", "pkg/client", "internal/wire/record", "internal/replica/state/entry"}},
	{Package: "internal/node/authz", Imports: []string{"internal/wire/record"}},
	{Package: "pkg/tlsconf/...", Imports: []string{"pkg/tlsconf"}},
	{Package: "internal/process/certwatch", Imports: []string{"pkg/tlsconf"}},
	{Package: "internal/node/server/...", Imports: []string{"internal/replica/leader/coordinator", "internal/replica/state/kafkaconf", "internal/replica/state/manifest", "internal/replica/leader/packer", "internal/replica/store/pack", "internal/replica/state/jobs", "internal/node/server/...", "pkg/api/...", "pkg/apierr", "internal/node/authz", "pkg/commitlog", "internal/replica", "internal/replica/store/catalog", "internal/replica/leader/dispatch", "internal/replica/state/entry", "internal/replica/export", "internal/replica/state/machine", "internal/replica/state/identity", "internal/replica/consensus/repair", "internal/node/bootstrap", "internal/wire/record"}},
	{Package: "pkg/agent/...", Imports: []string{
		"pkg/agent/...", "config", "internal/replica/store/bucket/...", "pkg/api/...", "pkg/apierr", "internal/node/authz", "internal/node/autopilot", "internal/node/bootstrap", "internal/process/certwatch", "pkg/commitlog",
		"internal/cluster/membership", "internal/replica/consensus/raftstore", "internal/wire/record", "internal/replica", "internal/replica/store/datadir", "internal/replica/state/identity", "internal/replica/offline", "internal/replica/consensus/repair",
		"internal/replica/store/catalog", "internal/replica/leader/dispatch", "internal/replica/state/entry", "internal/replica/state/jobs", "internal/replica/state/machine", "internal/replica/leader/packer", "internal/replica/leader/retention", "internal/node/server", "pkg/vfs", "pkg/discovery/zk", "internal/cluster/registrar",
	}},
	{Package: "internal/cluster/registrar", Imports: []string{"config", "pkg/discovery/zk"}},

	{Package: "pkg/discovery/serf", Imports: []string{"pkg/discovery", "internal/cluster/membership"}},
	{Package: "internal/testutil/zktest", Imports: []string{"pkg/discovery/zk"}},
	{Package: "pkg/discovery/...", Imports: []string{"pkg/discovery"}},
	{Package: "pkg/balance/...", Imports: []string{"pkg/balance"}},
	{Package: "internal/proxy/routing/route", Imports: []string{"pkg/balance", "pkg/discovery", "internal/wire/record"}},
	{Package: "internal/proxy/routing/upstream", Imports: []string{"internal/proxy/routing/route", "pkg/discovery"}},
	{Package: "internal/proxy/routing/control", Imports: []string{"internal/proxy/routing/slow", "internal/proxy/routing/route", "internal/proxy/routing/upstream", "pkg/discovery", "pkg/balance", "pkg/apierr", "pkg/api/...", "internal/wire/record"}},
	{Package: "internal/proxy/calls/relay", Imports: []string{"internal/proxy/routing/route", "pkg/apierr", "internal/wire/record"}},
	{Package: "internal/proxy/calls/session", Imports: []string{"pkg/apierr", "internal/wire/record"}},
	{Package: "internal/proxy/calls/produce", Imports: []string{"internal/proxy/calls/leader", "internal/proxy/calls/relay", "internal/proxy/calls/session", "internal/proxy/routing/route", "pkg/api/...", "pkg/apierr", "internal/wire/record"}},
	{Package: "internal/proxy/calls/consume", Imports: []string{"internal/proxy/calls/hedge", "internal/proxy/calls/leader", "internal/proxy/calls/relay", "internal/proxy/calls/session", "internal/proxy/routing/route", "pkg/api/...", "pkg/apierr", "pkg/balance", "internal/wire/record"}},
	{Package: "internal/proxy/calls/leader", Imports: []string{"internal/wire/record", "internal/proxy/calls/relay", "internal/proxy/routing/route", "pkg/apierr"}},
	{Package: "internal/proxy/calls/consumer", Imports: []string{"internal/wire/record", "internal/proxy/calls/leader", "internal/proxy/calls/relay", "internal/proxy/calls/session", "internal/proxy/routing/route", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/proxy/calls/manage", Imports: []string{"internal/proxy/calls/leader", "internal/proxy/calls/relay", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/proxy/protocols/forward", Imports: []string{"internal/proxy/calls/consumer", "internal/proxy/calls/manage", "internal/proxy/calls/produce", "internal/proxy/calls/consume", "internal/proxy/calls/relay", "internal/proxy/calls/session", "pkg/api/..."}},
	{Package: "internal/proxy/protocols/forward/forwardtest", Imports: []string{"internal/proxy/protocols/forward", "internal/proxy/calls/relay", "internal/proxy/routing/route", "pkg/api/...", "pkg/apierr", "pkg/balance", "internal/wire/record"}},
	{Package: "internal/proxy/protocols/inproc"},
	{Package: "internal/proxy/auth/tokens", Imports: []string{"pkg/apierr"}},
	{Package: "internal/proxy/calls/hedge"},
	{Package: "internal/proxy/routing/slow", Imports: []string{"internal/wire/record"}},
	{Package: "internal/proxy/auth/oidc", Imports: []string{"config", "internal/proxy/auth/tokens", "pkg/apierr"}},
	{Package: "internal/proxy/auth/caller", Imports: []string{"internal/proxy/auth/oidc", "internal/proxy/auth/tokens", "pkg/apierr", "internal/wire/record"}},
	{Package: "internal/proxy/protocols/kafka/...", Imports: []string{
		"pkg/proxy/internal/...", "internal/proxy/calls/produce", "internal/proxy/calls/consume", "internal/proxy/calls/leader", "internal/proxy/calls/relay", "internal/proxy/routing/route", "internal/proxy/calls/session",
		"pkg/api/...", "pkg/apierr", "internal/wire/record",
	}},
	{Package: "internal/proxy/protocols/httpdoor", Imports: []string{"internal/proxy/auth/oidc", "internal/proxy/auth/caller", "internal/proxy/protocols/inproc", "internal/proxy/auth/tokens", "pkg/api/...", "pkg/apierr", "internal/wire/record", "internal/wire/recordjson", "internal/clients/scan", "internal/clients/erase", "internal/proxy/protocols/console"}},
	{Package: "pkg/proxy", Imports: []string{
		"pkg/proxy/...", "config", "pkg/api/...", "pkg/apierr", "pkg/balance", "internal/process/certwatch", "pkg/discovery/...", "internal/cluster/membership", "internal/wire/record", "internal/cluster/registrar",
	}},

	{Package: "internal/process/telemetry", Imports: []string{"internal/process/version"}},
	{Package: "pkg/devcluster/clustertest", Imports: []string{"pkg/devcluster", "pkg/client"}},
	{Package: "pkg/devcluster", Imports: []string{"config", "pkg/agent", "internal/cluster/membership", "pkg/proxy", "internal/replica", "pkg/client/...", "pkg/api/...", "pkg/vfs/..."}},
	{Package: "internal/process/named", Imports: []string{"config", "pkg/discovery/zk"}},
	{Package: "internal/process/adminpage", Imports: []string{"internal/wire/record"}},
	{Package: "internal/wire/apiconf", Imports: []string{"pkg/api/...", "pkg/apierr", "internal/wire/record"}},
	{Package: "internal/wire/batched", Imports: []string{"pkg/api/...", "internal/wire/record"}},
	{Package: "internal/wire/aclrule", Imports: []string{"internal/wire/record"}},
	{Package: "internal/wire/kafkaerr", Imports: []string{"pkg/api/...", "pkg/apierr"}},
	{Package: "internal/wire/placement", Imports: []string{"pkg/api/...", "internal/wire/record"}},
	{Package: "internal/wire/joberr", Imports: []string{"pkg/api/...", "pkg/apierr"}},
	{Package: "internal/wire/largerecord", Imports: []string{"pkg/apierr", "internal/wire/record"}},
	{Package: "internal/wire/recorderr", Imports: []string{"pkg/apierr", "internal/wire/record"}},
	{Package: "internal/base/limits/membudget", Imports: []string{"pkg/apierr"}},
	{Package: "internal/process/reload", Imports: []string{"config"}},
	{Package: "internal/clients/jobrange", Imports: []string{"internal/wire/record", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/clients/tunnel", Imports: []string{"pkg/api/...", "pkg/apierr", "pkg/client", "internal/wire/record"}},
	{Package: "internal/wire/tokenerr", Imports: []string{"pkg/apierr"}},
	{Package: "internal/wire/topiclist", Imports: []string{"pkg/apierr", "internal/wire/record", "pkg/api/..."}},
	{Package: "internal/wire/recordjson", Imports: []string{"pkg/api/...", "internal/wire/record"}},
	{Package: "internal/clients/erase", Imports: []string{"pkg/api/...", "pkg/apierr", "internal/wire/record"}},
	{Package: "internal/clients/scan", Imports: []string{"internal/wire/record", "pkg/api/...", "pkg/apierr"}},
	{Package: "internal/..."},

	{Package: "examples/...", Imports: []string{"pkg/audit", "config", "internal/node/authz", "pkg/api/...", "pkg/apierr", "pkg/client"}},
	{Package: "tools/dist"},
	{Package: "tools/monitoring"},
	{Package: "test/...", Imports: []string{"test/...", "config", "pkg/...", "internal/clients/cli/..."}},
}

// alwaysAllowed lists the packages that every package may import. The rules below limit pkg/tlsconf and internal/process/telemetry
// to packages that assemble a program or implement a transport.
var alwaysAllowed = []string{
	"pkg/tlsconf", "internal/process/telemetry", "internal/base/clock", "internal/base/compressed", "internal/base/cron", "internal/base/files", "internal/base/limits/...", "internal/base/net/...", "internal/base/observe/...", "internal/base/rpc/...",
	"internal/base/atrest", "internal/settings/...", "internal/base/syntax", "internal/testutil/...", "internal/base/wait",
}

// dataPath are the packages that a client's calls go through in a proxy.
var dataPath = []string{"internal/proxy/protocols/forward", "internal/proxy/calls/leader", "internal/proxy/calls/consumer", "internal/proxy/calls/manage", "internal/proxy/calls/produce", "internal/proxy/calls/consume", "internal/proxy/calls/session", "internal/proxy/calls/relay"}

var never = map[string]deptest.Never{
	"helpers know neither a node nor a proxy": {
		From: []string{"internal/..."},
		To: []string{
			"pkg/agent/...", "internal/node/server/...", "internal/replica/...", "internal/replica/consensus/raftstore/...", "pkg/commitlog/...", "pkg/vfs/...", "internal/cluster/membership/...",
			"internal/node/authz", "pkg/proxy/...",
		},
		Why: "both are built on the helpers; the workflow of a command belongs in cmd/internal",
	},
	"helpers know only the API and records": {
		From: []string{"internal/..."},
		// These extend the client or the settings for several packages.
		Except: []string{"internal/clients/cli/...", "internal/clients/sample", "internal/clients/tunnel", "internal/process/named", "internal/process/reload", "internal/testutil/admintest"},
		To:     []string{"config", "pkg/client/...", "pkg/balance/...", "pkg/discovery/...", "pkg/tlsconf/...", "internal/process/telemetry/..."},
		Why:    "imports between internal and pkg run one way",
	},
	"libraries know no command line": {
		From: []string{"config", "pkg/..."}, To: []string{"internal/clients/cli/...", "internal/clients/sample"},
		Why: "those are outside cmd only because tests need them",
	},
	"the proxy links no storage": {
		From: []string{"pkg/proxy/...", "cmd/logproxy"},
		To: []string{
			"github.com/hashicorp/raft/...", "github.com/hashicorp/raft-autopilot/...", "pkg/commitlog/...", "internal/replica/consensus/raftstore/...", "internal/replica/...",
			"pkg/agent/...", "internal/node/server/...", "github.com/casbin/casbin/v3/...",
		},
		Why: "a sidecar holds no data, authorizes no calls and must stay small",
	},
	"only a node's composition knows S3": {
		From: []string{"cmd/logproxy", "config", "pkg/client/...", "pkg/proxy/...", "internal/replica", "internal/replica/offline"}, To: []string{"github.com/minio/..."},
		Why: "the others need at most a bucket.Store",
	},
	"the fake S3 server does not ship": {
		From: []string{"cmd/..."}, To: []string{"github.com/johannesboyne/gofakes3/..."},
		Why: "test code stays out of binaries",
	},
	"the data path does not know control": {
		From: dataPath, To: []string{"internal/proxy/routing/control"},
		Why: "they share route.Table and nothing else",
	},
	"control does not know the data path": {
		From: []string{"internal/proxy/routing/control"}, To: dataPath,
		Why: "they share route.Table and nothing else",
	},
	"the state machine is deterministic": {
		From: upTo("state"), To: []string{"internal/replica/consensus/raftstore/...", "github.com/hashicorp/raft/..."},
		Why: "it sees entries and nothing else, so that equal entries leave equal machines",
	},
	"the log knows nothing of consensus or transport": {
		From: []string{"pkg/commitlog/...", "pkg/vfs/..."},
		To:   []string{"github.com/hashicorp/raft/...", "google.golang.org/grpc/...", "pkg/api/..."},
		Why:  "it is a log on a disk, usable without them",
	},
	"gossip cannot touch the log": {
		From: []string{"internal/cluster/membership/..."}, To: []string{"internal/replica/...", "internal/replica/consensus/raftstore/...", "pkg/commitlog/..."},
		Why: "gossip is a hint and decides nothing",
	},
	"clients link no server": {
		From: []string{"pkg/audit", "pkg/client/...", "pkg/apierr", "pkg/api/..."},
		To:   []string{"github.com/hashicorp/raft/...", "github.com/hashicorp/serf/...", "pkg/commitlog/...", "internal/replica/...", "internal/node/server/...", "pkg/proxy/..."},
		Why:  "they are promised to importers and stay light",
	},
	"only compositions and transports know certificates and telemetry": {
		From: []string{
			"config", "pkg/api/...", "pkg/apierr", "pkg/vfs/...", "pkg/commitlog/...", "internal/replica/consensus/raftstore/...", "internal/replica/...",
			"internal/node/bootstrap/...", "pkg/balance/...", "internal/node/authz", "internal/proxy/routing/route",
		},
		To:  []string{"pkg/tlsconf/...", "internal/process/telemetry/..."},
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
	"test/...", "internal/testutil/...", "internal/base/limits/throttle/throttletest", "internal/clients/cli/clitest", "internal/testutil/tlstest", "internal/testutil/balancetest", "internal/testutil/discoverytest", "internal/testutil/dnstest", "internal/testutil/zktest",
	"internal/proxy/protocols/forward/forwardtest", "internal/cluster/membership/membershiptest", "internal/base/rpc/rpcserver/rpcservertest",
	"pkg/devcluster/clustertest",
}

var only = map[string]deptest.Only{
	"testing": {Library: "testing/...", By: testOnly, Why: "test code stays out of binaries"},
	"testify": {Library: "github.com/stretchr/testify/...", By: testOnly, Why: "test code stays out of binaries"},
	"flag":    {Library: "flag", By: []string{"cmd/logd", "cmd/logproxy", "cmd/internal/admincmd", "config", "internal/clients/cli", "cmd/internal/validate", "internal/clients/cli/clitest", "internal/base/syntax", "examples/...", "test/...", "tools/dist"}, Why: "the logic of a command takes plain options"},
	"porcupine": {
		Library: "github.com/anishathalye/porcupine/...", By: []string{"test/history/linear"},
		Why: "it is a second opinion on histories, for tests only",
	},
	"raft": {
		Library: "github.com/hashicorp/raft/...", By: []string{"internal/replica/...", "internal/replica/consensus/raftstore/...", "internal/node/autopilot", "test/crash"},
		Why: "only replica gives access to consensus, so the library stays replaceable",
	},
	"raft-autopilot": {Library: "github.com/hashicorp/raft-autopilot/...", By: []string{"internal/node/autopilot"}, Why: "it has one wrapper"},
	"serf":           {Library: "github.com/hashicorp/serf/...", By: []string{"internal/cluster/membership/..."}, Why: "membership hides the library behind plain values"},
	"memberlist":     {Library: "github.com/hashicorp/memberlist/...", By: []string{"internal/cluster/membership/..."}, Why: "membership hides the library behind plain values"},
	"grpc-proxy":     {Library: "github.com/mwitkow/grpc-proxy/...", By: []string{"pkg/proxy"}, Why: "it passes through what the proxy does not know"},
	"connect":        {Library: "connectrpc.com/connect/...", By: []string{"internal/proxy/protocols/httpdoor"}, Why: "the services know gRPC only"},
	"casbin":         {Library: "github.com/casbin/casbin/v3/...", By: []string{"internal/node/authz"}, Why: "authz makes the access decisions, and could use another library"},
	"jose":           {Library: "github.com/go-jose/go-jose/v4/...", By: []string{"internal/proxy/auth/oidc", "internal/testutil/issuertest"}, Why: "one package decides which JWT is valid"},
	"otel-sdk":       {Library: "go.opentelemetry.io/otel/sdk/...", By: []string{"internal/process/telemetry"}, Why: "other packages start spans, but do not export them"},
	"otelgrpc":       {Library: "go.opentelemetry.io/contrib/...", By: []string{"internal/process/telemetry"}, Why: "only telemetry instruments gRPC"},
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
