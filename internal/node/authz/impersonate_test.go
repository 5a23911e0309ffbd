package authz_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

// actsAs returns those of the principals that the proxy may name. The health check needs no other permission.
func actsAs(a *authz.Authorizer, proxy, principals string) string {
	var allowed []string
	for name := range strings.FieldsSeq(principals) {
		if canCall(a, through(proxy, name), "/grpc.health.v1.Health/Check") {
			allowed = append(allowed, name)
		}
	}
	return strings.Join(allowed, " ")
}

func modelWith(oldNew ...string) string {
	return strings.NewReplacer(oldNew...).Replace(authz.DefaultModel)
}

func TestANarrowRuleMeansTheSameInEveryModel(t *testing.T) {
	const policy = `p, web, {self}, impersonate.as
p, host, proxy/{self}, impersonate.as
p, gateway, shop-*, impersonate.as
p, gateway, a.b, impersonate.as
p, lost, lost, produce
`
	const names = "web web2 aweb host proxy/host proxy/web shop shop-eu a.b axb lost {self} * ? /"
	for name, model := range map[string]string{
		"built in":            "",
		"the book's":          bookModel,
		"regular expressions": modelWith("keyMatch", "regexMatch", "r.act == p.act", "regexMatch(r.act, p.act)"),
		"globs":               modelWith("keyMatch", "globMatch"),
		"ignores objects":     modelWith("keyMatch(r.obj, p.obj) && ", ""),
		"owners of topics":    modelWith("r.act == p.act", "r.act == p.act || r.sub == r.obj"),
		"other field names":   modelWith("sub", "who", "obj", "topic", "act", "verb"),
		"backslashes":         modelWith("m = ", `m = regexMatch(r.sub, "^\w+$") && `),
	} {
		a := open(t, model, policy)
		for proxy, want := range map[string]string{"web": "web", "host": "proxy/host", "gateway": "shop-eu a.b", "lost": ""} {
			require.Equal(t, want, actsAs(a, proxy, names), "%s: %s", name, proxy)
		}
	}
}

func TestWhomAProxyMayActAs(t *testing.T) {
	const other = "p, other, x, impersonate.as\n"
	denying := modelWith("p = sub, obj, act", "p = sub, obj, act, eft", "== allow))", "== allow)) && !some(where (p.eft == deny))")
	allowing := strings.Replace(denying, "some(where (p.eft == allow)) && ", "", 1)
	anyAction := modelWith("r.act == p.act", "keyMatch(r.act, p.act)")
	for name, c := range map[string]struct{ model, policy, want string }{
		"neither form":             {"", "p, web, *, produce", ""},
		"the broad form":           {"", other + "p, web, *, impersonate", "web shop bank"},
		"a narrow *":               {"", "p, web, *, impersonate.as", "web shop bank"},
		"a group of proxies":       {"", "p, shop, {self}, impersonate.as\ng, web, shop\ng, bank, shop", "web"},
		"all proxies":              {modelWith("g(r.sub", "keyMatch(r.sub"), "p, *, {self}, impersonate.as", "web"},
		"columns in another order": {modelWith("p = sub, obj, act", "p = act, sub, obj"), "p, impersonate.as, web, shop", "shop"},
		"all actions on a topic":   {anyAction, other + "p, web, shop*, *", ""},
		"all actions on *":         {anyAction, other + "p, web, *, *", "web shop bank"},
		"an exception":             {denying, "p, web, *, impersonate, allow\np, web, bank, impersonate.as, deny", "web shop"},
		"a denied proxy":           {denying, "p, web, *, impersonate, deny\np, web, shop, impersonate.as, allow", ""},
		"only a denial":            {denying, "p, web, bank, impersonate.as, deny", ""},
		"allowed unless denied":    {allowing, "p, web, bank, impersonate.as, deny", "web shop"},
	} {
		a := open(t, c.model, c.policy)
		require.Equal(t, c.want, actsAs(a, "web", "web shop bank"), name)
		require.Equal(t, c.want != "", a.CheckPrincipal("web", "") == nil, name)
	}
}

func TestANarrowRuleGrantsNothingElse(t *testing.T) {
	a := open(t, "", "p, web, *, impersonate.as\np, shop, *, produce")
	require.False(t, canCall(a, through("web", "web"), produce))
	require.False(t, canCall(a, named("proxy", "web"), "/log.v1.Log/GetOffsets"))
	require.False(t, canCall(a, authz.Caller{Role: "client", Name: "web", Principal: "shop", Proxied: true}, produce))
}

func TestTheNarrowFormDecidesEveryMethod(t *testing.T) {
	const rules = "p, shop, *, produce\np, shop, *, consume\np, bank, *, produce\np, bank, *, consume\n"
	broad, narrow := open(t, "", rules+"p, web, *, impersonate"), open(t, "", rules+"p, web, shop, impersonate.as")
	for _, m := range methods() {
		require.Equal(t, canCall(broad, through("web", "shop"), m), canCall(narrow, through("web", "shop"), m), m)
		require.False(t, canCall(narrow, through("web", "bank"), m), m)
	}
}

func TestAGrantEndsWithItsNarrowRule(t *testing.T) {
	f := write(t, "", "p, web, shop, impersonate.as\np, shop, *, produce")
	a, err := authz.Open(authz.Options{Files: f.Files})
	require.NoError(t, err)
	g, err := a.Check(through("web", "shop"), produce)
	require.NoError(t, err)
	require.True(t, g.CanSee("orders"))
	require.Zero(t, testing.AllocsPerRun(10, func() { _, _ = a.Renew(g) }))

	f.policy("p, web, {self}, impersonate.as\np, shop, *, produce")
	require.NoError(t, a.Reload())
	_, err = a.Renew(g)
	require.ErrorContains(t, err, "web may not impersonate shop")
	require.False(t, g.CanSee("orders"))
}

func TestCheckPrincipalNamesTheMissingRule(t *testing.T) {
	for _, model := range []string{"", bookModel} {
		a := open(t, model, "p, web, s*, impersonate.as\np, shop, jobs, consume.ack\np, staff, *, admin\np, bank, *, produce")
		require.NoError(t, a.CheckPrincipal("web", "shop"))
		require.ErrorContains(t, a.CheckPrincipal("web", "bank"), "p, web, bank, impersonate.as")
		require.ErrorContains(t, a.CheckPrincipal("web", "staff"), "p, staff, TOPIC, produce")
	}
	require.NoError(t, authz.ByRole().CheckPrincipal("web", "bank"))
}

func TestMisleadingPatternsOfPrincipalsAreRefused(t *testing.T) {
	for _, model := range []string{"", bookModel} {
		for _, pattern := range []string{"", "*-web", "ns/*/sa/*", "*{self}", "{Self}", "{name}"} {
			require.ErrorContains(t, authz.Verify(write(t, model, "p, web, "+pattern+", impersonate.as").Files), "policy.csv:1: principal")
		}
	}
	require.ErrorContains(t, authz.Verify(write(t, "", "p, web, shop, impersonate").Files), "write impersonate.as")
}
