package authz_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

const (
	produceTo   = "/log.v1.Topics/Produce"
	consumeFrom = "/log.v1.Topics/ConsumeStream"
	deleteTopic = "/log.v1.Topics/DeleteTopic"
	appends     = "/node.v1.Node/Append"
)

func canCallOn(a *authz.Authorizer, c authz.Caller, method, topic string) bool {
	g, err := a.Check(c, method)
	if err == nil {
		_, err = a.CheckTopic(g, topic)
	}
	return err == nil
}

// modelMatching returns bookModel with the given expression in place of its comparison of objects.
func modelMatching(test string) string { return strings.Replace(bookModel, "r.obj == p.obj", test, 1) }

// withDenyRules changes a model so that each rule says allow or deny, and replaces its policy effect with the given
// one.
func withDenyRules(model, effect string) string {
	return strings.NewReplacer("p = sub, obj, act", "p = sub, obj, act, eft", "some(where (p.eft == allow))", effect).Replace(model)
}

const (
	unlessDenied = "!some(where (p.eft == deny))"
	allowAndDeny = "some(where (p.eft == allow)) && " + unlessDenied
)

func TestFilesThatNameNoTopicRespondAlikeForEveryTopic(t *testing.T) {
	const both = "p, bob, *, produce, deny\np, bob, *, produce, allow\np, root, *, produce, allow\n"
	for name, tc := range map[string]struct{ model, policy string }{
		"built in":        {"", bookPolicy},
		"the book":        {bookModel, bookPolicy},
		"no object":       {modelMatching("true"), "p, root, log, produce\n"},
		"a literal":       {modelMatching(`r.obj == "*"`), bookPolicy},
		"an expression":   {modelMatching("regexMatch(r.obj, p.obj)"), `p, root, ^\*$, produce`},
		"renamed columns": {strings.ReplaceAll(bookModel, "obj", "thing"), bookPolicy},
		"unless denied":   {withDenyRules(bookModel, unlessDenied), "p, bob, *, produce, deny\n"},
		"allow and deny":  {withDenyRules(bookModel, allowAndDeny), both},
		"priority":        {withDenyRules(bookModel, "priority(p.eft) || deny"), both},
	} {
		t.Run(name, func(t *testing.T) {
			a := open(t, tc.model, tc.policy)
			for user, want := range map[string]bool{"root": true, "bob": false} {
				c := named("admin", user)
				for _, m := range []string{produce, appends} {
					require.Equal(t, want, canCall(a, c, m), "%s: %s", m, user)
				}
				for _, topic := range []string{"default", "orders"} {
					require.Equal(t, want, canCallOn(a, c, produceTo, topic), "%s: %s", topic, user)
				}
			}
		})
	}
}

func TestRightsOnTopics(t *testing.T) {
	for _, model := range []string{"", authz.DefaultModel} {
		a := open(t, model, `p, shop, orders.*, produce
g, alice, shop
p, alice, audit, consume
p, bob, default, produce
p, ops, orders.*, admin
p, gateway, *, impersonate
`)
		for _, alice := range []authz.Caller{named("client", "alice"), through("gateway", "alice")} {
			for topic, want := range map[string]bool{"orders.eu": true, "orders": false, "orders-eu": false, "audit": false, "default": false} {
				require.Equal(t, want, canCallOn(a, alice, produceTo, topic), topic)
				require.Equal(t, topic == "audit", canCallOn(a, alice, consumeFrom, topic), topic)
			}
			require.False(t, canCallOn(a, alice, consumeFrom, "audit2"))
			require.False(t, canCall(a, alice, produce))
			require.False(t, canCall(a, alice, consume))
			require.True(t, canCall(a, alice, "/log.v1.Log/GetServers"))
		}
		require.True(t, canCall(a, through("gateway", "alice"), appends))
		require.False(t, canCall(a, through("gateway", "alice"), consume))
		require.False(t, canCall(a, through("gateway", "carol"), appends))
		require.True(t, canCall(a, named("client", "bob"), produce))

		require.True(t, canCallOn(a, named("admin", "ops"), deleteTopic, "orders.eu"))
		require.False(t, canCallOn(a, named("admin", "ops"), deleteTopic, "audit"))
		require.False(t, canCallOn(a, through("gateway", "ops"), deleteTopic, "orders.eu"))
		require.False(t, canCall(a, named("admin", "ops"), "/node.v1.Node/RemovePeer"))
	}
}

func TestOtherModelsDecideAboutTopics(t *testing.T) {
	for name, tc := range map[string]struct{ model, policy string }{
		"the book":       {bookModel, "p, alice, alice.1, produce"},
		"an expression":  {modelMatching("regexMatch(r.obj, p.obj)"), `p, alice, ^alice\.[0-9]$, produce`},
		"name as prefix": {modelMatching(`keyMatch(r.obj, r.sub + ".*")`), "p, alice, own, produce"},
		"all but one":    {withDenyRules(bookModel, allowAndDeny), "p, alice, *, produce, allow\np, alice, audit, produce, deny"},
		"some but one":   {withDenyRules(authz.DefaultModel, allowAndDeny), "p, alice, a*, produce, allow\np, alice, audit, produce, deny"},
	} {
		t.Run(name, func(t *testing.T) {
			a := open(t, tc.model, tc.policy)
			require.True(t, canCallOn(a, named("admin", "alice"), appends, "alice.1"))
			require.False(t, canCallOn(a, named("admin", "alice"), appends, "audit"))
			require.False(t, canCall(a, named("admin", "bob"), appends))
		})
	}
}

func TestDecisionsAboutTopicsAreBounded(t *testing.T) {
	a := open(t, "", bookPolicy+"p, alice, t7*, produce\n")
	for i := range 10_000 {
		require.True(t, canCallOn(a, named("client", "root"), produceTo, fmt.Sprint("t", i)))
	}
	require.Equal(t, 1, authz.CachedDecisions(a))
	for i := range 10_000 {
		topic := fmt.Sprint("t", i)
		require.Equal(t, topic[1] == '7', canCallOn(a, named("client", "alice"), produceTo, topic))
	}
	require.LessOrEqual(t, authz.CachedDecisions(a), 4096)
}

func TestAPatternThatTheModelCannotMatchIsRefused(t *testing.T) {
	const policy = "p, n1, *, join\np, alice, orders.*, produce\n"
	require.Empty(t, authz.Warnings(write(t, authz.DefaultModel, policy).Files, "n1"))
	require.ErrorContains(t, authz.Verify(write(t, bookModel, policy).Files), `policy.csv:2: object "orders.*" matches no topic`)
}

// Casbin ignores these rules in silence, so a principal would keep a right that the operator has denied.
func TestARuleWithoutEffectIsRefused(t *testing.T) {
	ignoresDeny := strings.Replace(authz.DefaultModel, "p = sub, obj, act", "p = sub, obj, act, eft", 1)
	honorsDeny := strings.Replace(ignoresDeny, "allow))", "allow)) && !some(where (p.eft == deny))", 1)
	anyAction := strings.Replace(honorsDeny, "r.act == p.act", `(r.act == p.act || p.act == "*")`, 1)
	for _, c := range []struct{ model, rule, want string }{
		{honorsDeny, "p, alice, secret, produce, deny", ""},
		{anyAction, "p, alice, secret, *, deny", ""},
		{strings.Replace(honorsDeny, "r.act == p.act", `(r.act == p.act || r.sub == "alice")`, 1), "p, alice, secret, *, deny", ""},
		{anyAction, "p, alice, secret, write, deny", "one of produce, "},
		{strings.Replace(honorsDeny, "r.act == p.act", "p.act==r.act", 1), "p, alice, secret, write, deny", "one of produce, "},
		{honorsDeny, "p, alice, secret, *, deny", "one of produce, "},
		{honorsDeny, "p, alice, secret, write, deny", "one of produce, "},
		{honorsDeny, "p, alice, secret, produce, Deny", "allow or deny"},
		{ignoresDeny, "p, alice, secret, produce, deny", "add && !some(where (p.eft == deny))"},
	} {
		policy := "p, n1, *, join, allow\np, alice, *, produce, allow\n" + c.rule + "\n"
		if c.want == "" {
			require.False(t, canCallOn(open(t, c.model, policy), named("client", "alice"), produceTo, "secret"), c.rule)
			continue
		}
		err := authz.Verify(write(t, c.model, policy).Files)
		require.ErrorContains(t, err, "policy.csv:3: ", c.rule)
		require.ErrorContains(t, err, c.want)
	}
}

func TestVisibleAgreesWithCanSee(t *testing.T) {
	const rules = "p, gateway, *, impersonate\np, gateway, *, manage\np, root, *, consume\n" +
		"p, ann, a, produce\np, ann, b*, consume\np, ann, c, consume.read\np, ann, d, manage\np, ann, e, admin\np, staff, f, consume\n"
	builtIn := open(t, "", rules+"g, ann, team\ng, team, staff\n")
	for _, a := range []*authz.Authorizer{builtIn, open(t, modelMatching("keyMatch(r.obj, p.obj)"), rules), authz.ByRole()} {
		for _, c := range []authz.Caller{named("client", "ann"), named("admin", "ann"), named("client", "root"), through("gateway", "ann")} {
			g, err := a.Check(c, "/log.v1.Topics/ListTopics")
			require.NoError(t, err)
			for topic := range strings.FieldsSeq("a aa b bb c d e f g") {
				require.Equal(t, g.CanSee(topic), g.Visible()(topic), "%v on %s", c, topic)
			}
		}
	}
	g, err := builtIn.Check(named("client", "ann"), "/log.v1.Topics/ListTopics")
	require.NoError(t, err)
	cached := authz.CachedDecisions(builtIn)
	require.False(t, g.Visible()("another"))
	require.Equal(t, cached, authz.CachedDecisions(builtIn))
}
