package authz_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// bookModel and bookPolicy are the unchanged files from the book "Distributed Services with Go".
const (
	bookModel = `# Request definition
[request_definition]
r = sub, obj, act

# Policy definition
[policy_definition]
p = sub, obj, act

# Policy effect
[policy_effect]
e = some(where (p.eft == allow))

# Matchers
[matchers]
m = r.sub == p.sub && r.obj == p.obj && r.act == p.act
`
	bookPolicy = "p, root, *, produce\np, root, *, consume\n"
)

const (
	produce = "/log.v1.Log/Produce"
	consume = "/log.v1.Log/ConsumeStream"
)

// files names a policy file and an optional model file in a temporary folder.
type files struct {
	authz.Files
	t *testing.T
}

func write(t *testing.T, model, policy string) files {
	t.Helper()
	dir := t.TempDir()
	f := files{authz.Files{Policy: filepath.Join(dir, "policy.csv")}, t}
	if model != "" {
		f.Model = filepath.Join(dir, "model.conf")
		require.NoError(t, os.WriteFile(f.Model, []byte(model), 0o600))
	}
	f.policy(policy)
	return f
}

func (f files) policy(text string) {
	f.t.Helper()
	require.NoError(f.t, os.WriteFile(f.Policy, []byte(text), 0o600))
}

func open(t *testing.T, model, policy string) *authz.Authorizer {
	t.Helper()
	a, err := authz.Open(authz.Options{Files: write(t, model, policy).Files})
	require.NoError(t, err)
	return a
}

func named(role, name string) authz.Caller { return authz.Caller{Role: role, Name: name} }

func TestTheBooksFilesWorkUnchanged(t *testing.T) {
	for name, model := range map[string]string{"with the book's model": bookModel, "with the default model": ""} {
		t.Run(name, func(t *testing.T) {
			a := open(t, model, bookPolicy)
			for _, m := range []string{produce, consume, "/log.v1.Log/GetServers", "/log.v1.Log/GetOffsets"} {
				require.True(t, canCall(a, named("client", "root"), m), m)
				require.False(t, canCall(a, named("client", "nobody"), m), m)
			}
		})
	}
}

func TestPolicy(t *testing.T) {
	a := open(t, "", `# subject, object, action
p, alice, *, produce
p, bob, *, consume

p, gateway, *, impersonate
p, sidecar, *, impersonate
p, sidecar, *, produce
p, lost, *, produce
g, node1, group:nodes
g, node2, group:nodes
p, group:nodes, *, join
p, ops, *, admin
p, "o'neil, pat", *, consume
# what a role cannot have
p, mallory, *, admin
p, mallory, *, join
p, mallory, *, impersonate
p, gateway, *, admin
p, gateway, *, join
`)
	for name, tc := range map[string]struct {
		caller authz.Caller
		method string
		want   bool
	}{
		"a producer produces":                     {named("client", "alice"), produce, true},
		"a producer consumes":                     {named("client", "alice"), consume, false},
		"a consumer consumes":                     {named("client", "bob"), consume, true},
		"a consumer produces":                     {named("client", "bob"), produce, false},
		"a client without rules":                  {named("client", "carol"), produce, false},
		"no name":                                 {named("client", ""), produce, false},
		"a name with a comma":                     {named("client", "o'neil, pat"), consume, true},
		"a name in another letter case":           {named("client", "Alice"), produce, false},
		"servers for a producer":                  {named("client", "alice"), "/log.v1.Log/GetServers", true},
		"servers for a client without rules":      {named("client", "carol"), "/log.v1.Log/GetServers", false},
		"offsets for a producer":                  {named("client", "alice"), "/log.v1.Log/GetOffsets", false},
		"health for a client without rules":       {named("client", "carol"), "/grpc.health.v1.Health/Check", true},
		"alice through a proxy":                   {through("gateway", "alice"), "/node.v1.Node/Append", true},
		"bob through a proxy":                     {through("gateway", "bob"), "/node.v1.Node/Append", false},
		"bob reads through a proxy":               {through("gateway", "bob"), "/node.v1.Node/FetchTopicStream", true},
		"a principal that is an admin":            {through("gateway", "ops"), "/node.v1.Node/RemovePeer", false},
		"a sidecar for itself":                    {through("sidecar", "sidecar"), "/node.v1.Node/Append", true},
		"a gateway for itself":                    {through("gateway", "gateway"), "/node.v1.Node/Append", false},
		"append without impersonate":              {through("lost", "alice"), "/node.v1.Node/Append", false},
		"stats without impersonate":               {through("lost", "alice"), "/node.v1.Node/Stats", false},
		"health without impersonate":              {through("lost", "alice"), "/grpc.health.v1.Health/Check", false},
		"own offsets call without impersonate":    {named("proxy", "lost"), "/log.v1.Log/GetOffsets", false},
		"own cluster watch without impersonate":   {named("proxy", "lost"), "/node.v1.Node/WatchCluster", true},
		"a node joins by its group":               {named("storage", "node1"), "/node.v1.Node/Join", true},
		"a node promises by its group":            {named("storage", "node2"), "/node.v1.Node/Promise", true},
		"a node that is in no group":              {named("storage", "node3"), "/node.v1.Node/Join", false},
		"a node in no group fetches entries":      {named("storage", "node3"), "/node.v1.Node/FetchEntries", true},
		"an admin removes a peer":                 {named("admin", "ops"), "/node.v1.Node/RemovePeer", true},
		"an admin reads stats":                    {named("admin", "ops"), "/node.v1.Node/Stats", true},
		"an admin produces":                       {named("admin", "ops"), produce, false},
		"an admin by role alone removes a peer":   {named("admin", "alice"), "/node.v1.Node/RemovePeer", false},
		"an admin by role alone reads stats":      {named("admin", "alice"), "/node.v1.Node/Stats", false},
		"an admin's name with role client":        {named("client", "ops"), "/node.v1.Node/RemovePeer", false},
		"a client with a policy for admin":        {named("client", "mallory"), "/node.v1.Node/RemovePeer", false},
		"a client with a policy for join":         {named("client", "mallory"), "/node.v1.Node/Join", false},
		"a client with a policy to impersonate":   {authz.Caller{Role: "client", Name: "mallory", Principal: "alice", Proxied: true}, produce, false},
		"a proxy with a policy for admin":         {named("proxy", "gateway"), "/node.v1.Node/RemovePeer", false},
		"a proxy with admin as its own principal": {through("gateway", "gateway"), "/node.v1.Node/TransferLeadership", false},
		"a proxy with a policy for join":          {named("proxy", "gateway"), "/node.v1.Node/Join", false},
		"a proxy with join promises for a node":   {through("gateway", "node1"), "/node.v1.Node/Promise", false},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 { // the second decision comes from the cache
				require.Equal(t, tc.want, canCall(a, tc.caller, tc.method))
			}
		})
	}
}

func TestADenialNamesTheCallerAndTheReason(t *testing.T) {
	a := open(t, "", "p, gateway, *, impersonate\np, lost, *, produce\n")
	for want, call := range map[string]struct {
		caller authz.Caller
		method string
	}{
		"/log.v1.Log/Produce: bob may not produce":                                                    {named("client", "bob"), produce},
		"/node.v1.Node/Append: bob, calling through gateway, may not produce":                         {through("gateway", "bob"), "/node.v1.Node/Append"},
		"/node.v1.Node/Append: lost may not impersonate bob: add p, lost, bob, impersonate.as":        {through("lost", "bob"), "/node.v1.Node/Append"},
		"/node.v1.Node/Join: role proxy (gateway) may not call this method":                           {named("proxy", "gateway"), "/node.v1.Node/Join"},
		"/node.v1.Node/Append: gateway must name the principal of the call (logd-original-principal)": {named("proxy", "gateway"), "/node.v1.Node/Append"},
	} {
		_, err := a.Check(call.caller, call.method)
		require.ErrorContains(t, err, want)
		var denied *authz.DeniedError
		require.ErrorAs(t, err, &denied)
		require.Equal(t, call.caller, denied.Caller)
	}
}

// An operator's own model may use any matcher.
func TestAnotherModel(t *testing.T) {
	a := open(t, strings.Replace(bookModel, "m = r.sub == p.sub && r.obj == p.obj && r.act == p.act",
		"m = keyMatch(r.sub, p.sub) && regexMatch(r.act, p.act)", 1), "p, team-*, log, (produce)|(consume)\n")
	require.True(t, canCall(a, named("client", "team-a"), produce))
	require.True(t, canCall(a, named("client", "team-b"), consume))
	require.False(t, canCall(a, named("client", "a-team"), consume))
	require.False(t, canCall(a, named("client", "team-a"), "/node.v1.Node/RemovePeer"))
}

// The index decides as casbin would.
func TestTheIndexDecidesAsTheModel(t *testing.T) {
	suite.Join(t, "heavy")
	rnd := rand.New(rand.NewPCG(1, 2))
	name := func() string { return string(rune('a' + rnd.IntN(8))) }
	allowed := 0
	for range 200 {
		var text strings.Builder
		for range 1 + rnd.IntN(5) {
			fmt.Fprintf(&text, "p, %s, *, %s\n", name(), []string{"produce", "consume"}[rnd.IntN(2)])
		}
		for range rnd.IntN(12) {
			fmt.Fprintf(&text, "g, %s, %s\n", name(), name())
		}
		indexed, viaCasbin := open(t, "", text.String()), open(t, authz.DefaultModel, text.String())
		for c := 'a'; c < 'j'; c++ {
			for _, m := range []string{produce, consume} {
				caller := named("client", string(c))
				want := canCall(viaCasbin, caller, m)
				require.Equal(t, want, canCall(indexed, caller, m), "%s: %s by\n%s", m, caller.Name, text.String())
				if want {
					allowed++
				}
			}
		}
	}
	require.NotZero(t, allowed)
	// The index follows groups as deep as casbin does, and no deeper.
	text := "p, g10, *, produce\n"
	for i := range 10 {
		text += fmt.Sprintf("g, g%d, g%d\n", i, i+1)
	}
	for deep, want := range map[string]bool{"g0": true, "more": false} {
		for _, model := range []string{"", authz.DefaultModel} {
			require.Equal(t, want, canCall(open(t, model, text+"g, more, g0\n"), named("client", deep), produce), deep)
		}
	}
}

// Faulty policies under the default model, and faulty models, do not load.
func TestFilesThatDoNotLoad(t *testing.T) {
	for name, tc := range map[string]struct{ model, policy, want string }{
		"nothing":                           {"", "", "has no rule"},
		"comments alone":                    {"", "# p, root, *, produce\n\n", "has no rule"},
		"groups alone":                      {"", "g, alice, writers\n", "has no rule"},
		"a field too few":                   {"", "p, root, *, produce\np, root, *\n", "policy.csv:2: invalid policy rule size"},
		"a field too many":                  {"", "p, root, *, produce, allow\n", "policy.csv:1: invalid policy rule size"},
		"a line cut off":                    {"", "p, root, *, produce\np, root, *, cons", `policy.csv:2: action "cons": one of produce, consume, admin, join, impersonate`},
		"an action in capitals":             {"", "p, root, *, Produce\n", `action "Produce"`},
		"a star within a name":              {"", "p, root, a*b, produce\n", `object "a*b"`},
		"no object":                         {"", "p, root, , produce\n", `object ""`},
		"a topic to join":                   {"", "p, root, orders, join\n", `object "orders"`},
		"no subject":                        {"", "p, , *, produce\n", "the rule names no principal"},
		"another kind of line":              {"", "x, root, *, produce\n", "policy.csv:1"},
		"a rule of another kind":            {"", "p2, root, *, produce\n", "policy.csv:1"},
		"no kind":                           {"", ", root, *, produce\n", "must begin with p or g"},
		"an open quote":                     {"", "p, \"root, *, produce\n", "policy.csv:1"},
		"a g line without a group":          {"", "p, root, *, produce\ng, alice\n", "policy.csv:2"},
		"no model":                          {"nothing here\n", bookPolicy, "model.conf"},
		"a model without matcher":           {strings.Split(bookModel, "# Matchers")[0], bookPolicy, "model.conf"},
		"a matcher that is no expression":   {strings.Replace(bookModel, "r.sub == p.sub", "r.sub == (", 1), bookPolicy, "model.conf"},
		"a matcher of another request":      {strings.Replace(bookModel, "r = sub, obj, act", "r = sub, dom, obj, act", 1), bookPolicy, "model.conf"},
		"an unknown function in a matcher":  {strings.Replace(bookModel, "r.sub == p.sub", "nosuch(r.sub)", 1), bookPolicy, "model.conf"},
		"a g line in a model without roles": {bookModel, bookPolicy + "g, a, b\n", "policy.csv:3"},
	} {
		t.Run(name, func(t *testing.T) {
			f := write(t, tc.model, tc.policy)
			_, err := authz.Open(authz.Options{Files: f.Files})
			require.ErrorContains(t, err, tc.want)
			var fe *authz.FileError
			require.ErrorAs(t, err, &fe)
			require.Equal(t, err.Error(), authz.Verify(f.Files).Error())
		})
	}
	f := write(t, "", bookPolicy)
	require.NoError(t, authz.Verify(f.Files))
	f.Files.Model = filepath.Join(t.TempDir(), "none")
	require.ErrorIs(t, authz.Verify(f.Files), os.ErrNotExist)
	require.ErrorIs(t, authz.Verify(authz.Files{Policy: f.Model}), os.ErrNotExist)
}

// Any file either loads or is refused, and a policy that loads can decide.
func FuzzFiles(f *testing.F) {
	f.Add(bookModel, bookPolicy)
	f.Add("", "p, \"a\", *, produce\ng, b, a\n")
	f.Add(bookModel, "p, web, proxy/{self}*, impersonate.as")
	f.Add("[request_definition]\nr =", ",")
	f.Fuzz(func(t *testing.T, model, policy string) {
		a, err := authz.Open(authz.Options{Files: write(t, model, policy).Files})
		if err != nil {
			var fe *authz.FileError
			if !errors.As(err, &fe) {
				t.Fatalf("%T: %v", err, err)
			}
			return
		}
		canCall(a, named("client", "root"), produce)
		canCall(a, through("web", "root"), produce)
	})
}

// The number of callers' names is unbounded, but the remembered decisions are bounded.
func TestARuleForNoEnrolledSidecarIsRefused(t *testing.T) {
	for _, line := range []string{"p, spiffe://workloads.prod/ns/shop, orders, produce", "g, spiffe://workloads.k8s/ns/shop/*, writers"} {
		files := authz.Files{Policy: filepath.Join(t.TempDir(), "policy.csv"), Workloads: "prod"}
		require.NoError(t, os.WriteFile(files.Policy, []byte("p, spiffe://workloads.prod/ns/shop/*, orders, consume\n"+line), 0o600))
		require.ErrorContains(t, authz.Verify(files), "would match nobody", line)
	}
}

func TestTheDecisionCacheIsBounded(t *testing.T) {
	a := open(t, "", "p, gateway, *, impersonate\np, u7, *, produce\n")
	for range 2 {
		for i := range 10_000 {
			require.Equal(t, i == 7, canCall(a, through("gateway", fmt.Sprintf("u%d", i)), "/node.v1.Node/Append"), i)
		}
	}
	require.LessOrEqual(t, authz.CachedDecisions(a), 4096)
}

func TestACachedDecisionDoesNotAllocate(t *testing.T) {
	for name, a := range map[string]*authz.Authorizer{"policy": open(t, "", bookPolicy+"p, gateway, *, impersonate\n"), "roles": authz.ByRole()} {
		for _, call := range []struct {
			caller authz.Caller
			method string
		}{{named("client", "root"), produce}, {through("gateway", "root"), "/node.v1.Node/Append"}} {
			require.True(t, canCall(a, call.caller, call.method))
			require.Zero(t, testing.AllocsPerRun(100, func() { _, _ = a.Check(call.caller, call.method) }), name)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	var many strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&many, "p, u%d, *, produce\n", i)
	}
	f := filepath.Join(b.TempDir(), "policy.csv")
	require.NoError(b, os.WriteFile(f, []byte(many.String()+"p, gateway, *, impersonate\n"), 0o600))
	policy, err := authz.Open(authz.Options{Files: authz.Files{Policy: f}})
	require.NoError(b, err)
	for name, a := range map[string]*authz.Authorizer{"roles": authz.ByRole(), "policy of 1000": policy} {
		for route, c := range map[string]authz.Caller{"direct": named("client", "u999"), "proxied": through("gateway", "u999")} {
			method := map[bool]string{true: "/node.v1.Node/Append", false: produce}[c.Proxied]
			b.Run(name+"/"+route, func(b *testing.B) {
				b.ReportAllocs()
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						if _, err := a.Check(c, method); err != nil {
							b.Fatal(err)
						}
					}
				})
			})
		}
	}
	b.Run("policy of 1000/never seen", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			_, _ = policy.Check(named("client", fmt.Sprint("n", i)), produce)
		}
	})
}
