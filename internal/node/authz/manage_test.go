package authz_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

var managedMethods = []string{
	"/log.v1.Topics/DeleteTopic", "/log.v1.Topics/SetTopic", "/log.v1.Topics/TrimTopic", "/node.v1.Mirror/StartTopic",
	"/node.v1.Node/PlanBackupPages", "/node.v1.Node/FetchBackupPages", "/log.v1.Topics/Erase", "/log.v1.Topics/GetErasure",
}

func TestManageNeedsExplicitRulesForProxyAndPrincipal(t *testing.T) {
	const base, both, anything = "p, gw, *, impersonate\np, alice, *, consume\n", "p, gw, *, manage\np, alice, t, manage\n", "p, gw, *, *\np, alice, *, *\n"
	allow := func(rules string) string { return strings.ReplaceAll(rules, "\n", ", allow\n") }
	acting := func(test string) string { return strings.Replace(authz.DefaultModel, "r.act == p.act", test, 1) }
	patterns, groups, unless := acting("keyMatch(r.act, p.act)"), acting("g(r.act, p.act)"), withDenyRules(bookModel, unlessDenied)
	for name, tc := range map[string]struct {
		model, policy string
		want          bool
	}{
		"both":                         {"", base + both, true},
		"only the principal":           {"", base + "p, alice, *, manage", false},
		"only the proxy":               {"", base + "p, gw, *, manage", false},
		"the proxy on another topic":   {"", base + "p, gw, u, manage\np, alice, *, manage", false},
		"without impersonation":        {"", both + "p, alice, *, consume", false},
		"admin":                        {"", base + "p, gw, *, admin\np, alice, *, admin", false},
		"a group of names":             {"", base + "p, ops, t*, manage\ng, gw, ops\ng, alice, ops\ng, admin, manage", true},
		"a group in a model file":      {patterns, base + "p, ops, t*, manage\ng, gw, ops\ng, alice, ops", true},
		"the book":                     {bookModel, base + both, true},
		"all actions":                  {patterns, anything, false},
		"all actions beside a manager": {patterns, anything + "p, gw, *, manage\np, alice, u, manage", false},
		"all actions and manage":       {patterns, anything + both, true},
		"a matcher without actions":    {acting("true"), base, false},
		"a group of actions":           {groups, base + both + "g, produce, manage", false},
		"unless denied":                {unless, "p, gw, *, manage, allow\np, bob, *, manage, deny", false},
		"unless denied, and allowed":   {unless, allow(both), true},
		"denied by a pattern":          {withDenyRules(patterns, allowAndDeny), allow(base+both) + "p, gw, t, m*, deny", false},
	} {
		t.Run(name, func(t *testing.T) {
			a := open(t, tc.model, tc.policy)
			for _, method := range managedMethods {
				require.Equal(t, tc.want, canCallOn(a, through("gw", "alice"), method, "t"), method)
				require.False(t, canCallOn(a, named("proxy", "gw"), method, "t"), method)
				require.False(t, canCallOn(a, named("client", "alice"), method, "t"), method)
				require.False(t, canCallOn(authz.ByRole(), through("gw", "alice"), method, "t"), method)
			}
		})
	}
}

func TestManageGrantsNothingElse(t *testing.T) {
	a := open(t, "", "p, gw, *, impersonate\np, gw, *, manage\np, alice, *, manage")
	require.True(t, canCallOn(a, through("gw", "alice"), "/log.v1.Topics/CreateTopic", "t"))
	for _, method := range []string{appends, "/node.v1.Node/FetchBackupPages", "/log.v1.Topics/DeleteQueue", "/node.v1.Node/RemovePeer", "/node.v1.Mirror/ChangeCopies"} {
		require.False(t, canCallOn(a, through("gw", "alice"), method, "t"), method)
	}
}

func TestDenialOfManageNamesTheMissingRule(t *testing.T) {
	for has, lacks := range map[string]string{"gw": "alice", "alice": "gw"} {
		_, err := open(t, "", "p, gw, *, impersonate\np, "+has+", *, manage").Check(through("gw", "alice"), managedMethods[0])
		require.ErrorContains(t, err, "add p, "+lacks+", TOPIC, manage")
	}
}
