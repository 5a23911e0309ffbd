package authz_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

func TestAPatternThatWouldGrantMoreThanItSaysIsRefused(t *testing.T) {
	names := strings.Replace(authz.DefaultModel, "g(r.sub, p.sub)", "(g(r.sub, p.sub) || keyMatch(r.sub, p.sub))", 1)
	globs := strings.ReplaceAll(names, "keyMatch", "globMatch")
	for _, c := range []struct{ model, rule, wantErr string }{
		{names, "p, dlq, *.dead, consume", `"*.dead" would match as much as "*"`},
		{names, "p, bob, orders.*.eu, consume", `as much as "orders.*"`},
		{names, "p, *-reader, payroll, consume", `"*-reader" would match`},
		{names, "p, proxy/*, orders.*, consume", ""},
		{"", "p, *-reader, payroll, consume", "a * may stand only at the end"},
		{globs, "p, *-reader, *.dead, consume", ""},
	} {
		err := authz.Verify(write(t, c.model, c.rule).Files)
		if c.wantErr == "" {
			require.NoError(t, err, c.rule)
		} else {
			require.ErrorContains(t, err, c.wantErr)
		}
	}
}

func TestALineThatWouldNotDoWhatItSaysIsRefused(t *testing.T) {
	prefixes := strings.Replace(authz.DefaultModel, "g(r.sub, p.sub)", "(g(r.sub, p.sub) || keyMatch(r.sub, p.sub))", 1)
	verify := func(model, line string) error { return authz.Verify(write(t, model, "p, n1, *, join\n"+line).Files) }
	for line, want := range map[string]string{
		"p, ann, orders, produce # until May":       "a line of its own",
		"p, ann, orders, produce, # until May":      "a line of its own",
		"p, ann, orders, produce\t#May 3, 2030":     "a line of its own",
		"g, ann, writers # until May":               "a line of its own",
		"p, ann, orders, Produce":                   `action "Produce"`,
		"p, ann, orders, write":                     `action "write"`,
		"p, ann, *, *":                              `action "*"`,
		"p, ann, orders:1, produce":                 "covers all partitions",
		"p, ann, orders payments, produce":          "write a topic's name",
		"p, gateway, ann, impersonate":              "write impersonate.as",
		"p, n2, cluster, join":                      "not about a topic",
		"p, , orders, produce":                      "names no principal",
		"p, sso:*:ann@example.org, orders, produce": "*",
		"g, sso:*:ann@example.org, writers":         "*",
		"g, ann, writers, readers":                  "a line for each",
		"g, , writers":                              "a line for each",
	} {
		for _, model := range []string{"", prefixes} {
			err := verify(model, line)
			require.ErrorContains(t, err, "policy.csv:2: ", line)
			require.ErrorContains(t, err, want, line)
		}
	}
	require.ErrorContains(t, verify("", "g, ann, team-*"), "name the group without one")
	require.ErrorContains(t, verify(prefixes, "g, shop-*, writers"), "matches nobody")
	require.ErrorContains(t, verify(bookModel, "p, shop-*, orders, produce"), "matches nobody")
	require.ErrorContains(t, verify(authz.DefaultModel, "p, *, orders, produce"), "matches nobody")
	for _, line := range []string{"p, #ann, orders, produce", "p, ann#EXT#@example.org, orders, produce", `g, "desk #4", "room #2"`, "  # p, a, b, c"} {
		require.NoError(t, verify("", line), line)
	}
	// These models give the text a meaning of their own.
	require.NoError(t, verify(strings.Replace(bookModel, "r.sub == p.sub", `(r.sub == p.sub || p.sub == "*")`, 1), "p, *, orders, produce"))
	require.NoError(t, verify(strings.Replace(bookModel, "r.obj == p.obj", `r.obj == p.obj + ".dead"`, 1), "p, n2, cluster, join"))
	require.NoError(t, verify(strings.Replace(bookModel, "r.act == p.act", `(r.act == p.act || p.act == "all")`, 1), "p, ann, orders, all"))
}

const (
	shopAPI       = "spiffe://workloads.k8s/ns/shop/sa/api"
	prefixedRules = `p, gateway, *, impersonate
p, gateway, *, manage
p, spiffe://workloads.k8s/ns/shop/*, orders, produce
p, spiffe://workloads.k8s/ns/shop/*, orders, manage
g, sso:billing:*, accountants
g, accountants, staff
p, staff, invoices, produce
`
)

func TestAPrincipalMayEndInAStar(t *testing.T) {
	a := open(t, "", prefixedRules)
	for principal, allowed := range map[string]string{
		shopAPI: "orders", "sso:billing:ann@example.org": "invoices",
		"spiffe://workloads.k8s/ns/shop2/sa/api": "", "sso:billing": "", "sso:*": "", "*": "",
	} {
		for _, topic := range []string{"orders", "invoices"} {
			require.Equal(t, topic == allowed, canCallOn(a, through("gateway", principal), produceTo, topic), "%s on %s", principal, topic)
		}
	}
	g, err := a.Check(through("gateway", shopAPI), "/log.v1.Topics/ListTopics")
	require.NoError(t, err)
	require.True(t, g.Visible()("orders"))
	require.False(t, g.Visible()("invoices"))
}

func TestAMigrationPutsPatternsInForceOnlyWithTheSwitch(t *testing.T) {
	var isHeld atomic.Bool
	a, err := authz.Open(authz.Options{Files: write(t, "", prefixedRules).Files, HoldsPatterns: isHeld.Load})
	require.NoError(t, err)
	digest := a.Digest()
	for _, holds := range []bool{false, true, false} { // an empty node, the old format, the new format
		isHeld.Store(holds)
		require.Equal(t, !holds, canCallOn(a, through("gateway", shopAPI), produceTo, "orders"))
		require.Equal(t, !holds, canCallOn(a, through("gateway", shopAPI), "/log.v1.Topics/DeleteTopic", "orders"))
		require.Equal(t, !holds, canCallOn(a, through("gateway", "sso:billing:ann"), produceTo, "invoices"))
		require.True(t, canCallOn(a, through("gateway", "accountants"), produceTo, "invoices"))
	}
	require.Len(t, a.ChangedByMigration(), 2)
	require.Contains(t, a.ChangedByMigration()[1], `"sso:billing:*"`)
	require.Equal(t, open(t, "", prefixedRules).Digest(), digest)
}
