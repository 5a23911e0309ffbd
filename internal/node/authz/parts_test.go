package authz_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

func TestThePartsOfConsume(t *testing.T) {
	const (
		manages = "RewindCursor DeleteCursor SetQueue DeleteQueue"
		works   = "Consume Commit Receive Ack"
		all     = works + " " + manages
	)
	both, unless := withDenyRules(bookModel, allowAndDeny), withDenyRules(bookModel, unlessDenied)
	acting := func(test string) string { return strings.Replace(bookModel, "r.act == p.act", test, 1) }
	for name, tc := range map[string]struct{ model, policy, want string }{
		"consume":                  {"", "p, alice, t, consume", all},
		"consume beside parts":     {"", "p, alice, t, consume\np, bob, t, consume.ack", all},
		"read":                     {"", "p, alice, t, consume.read", "Consume"},
		"commit":                   {"", "p, alice, t*, consume.commit", "Commit"},
		"a group of workers":       {"", "p, w, t, consume.receive\np, w, *, consume.ack\ng, alice, w", "Receive Ack"},
		"manage":                   {"", "p, alice, t, consume.manage", manages},
		"another topic":            {"", "p, alice, u, consume\np, alice, u, consume.ack", ""},
		"the book":                 {bookModel, "p, alice, *, consume", all},
		"the book beside parts":    {bookModel, "p, alice, t, consume\np, bob, t, consume.ack", all},
		"the book with a part":     {bookModel, "p, alice, t, consume.ack", "Ack"},
		"a part denied":            {both, "p, alice, *, consume, allow\np, alice, t, consume.manage, deny", works},
		"a part denied everywhere": {both, "p, alice, t, consume, allow\np, alice, *, consume.manage, deny", works},
		"consume denied":           {both, "p, alice, *, consume, deny\np, alice, t, consume.ack, allow", ""},
		"unless consume is denied": {unless, "p, alice, t, consume, deny\np, bob, t, consume.ack, deny", ""},
		"unless a part is denied":  {unless, "p, alice, t, consume.manage, deny", works},
		"every action but one":     {acting("r.act != p.act"), "p, alice, *, consume", ""},
	} {
		t.Run(name, func(t *testing.T) {
			a, alice := open(t, tc.model, tc.policy), named("client", "alice")
			var got []string
			for method := range strings.FieldsSeq(all) {
				if canCallOn(a, alice, "/log.v1.Topics/"+method, "t") {
					got = append(got, method)
				}
			}
			require.Equal(t, tc.want, strings.Join(got, " "))
			require.Equal(t, tc.want != "", canCallOn(a, alice, "/log.v1.Topics/GetOffsets", "t"))
		})
	}
}

func TestExplicitActionsOverrideTheActionOfTheMethod(t *testing.T) {
	a := open(t, "", "p, alice, out, produce\np, alice, in, consume.ack\np, gateway, *, impersonate")
	g, err := a.Check(through("gateway", "alice"), appends)
	require.NoError(t, err)
	_, err = a.CheckTopic(g, "in", authz.Ack)
	require.NoError(t, err)
	_, err = a.CheckTopic(g, "in", authz.Ack, authz.ManageConsumers)
	require.ErrorContains(t, err, `may not consume.manage on topic "in"`)
	_, err = a.CheckTopic(g, "out", authz.Ack)
	require.Error(t, err)
}
