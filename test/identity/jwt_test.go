package identity_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/issuertest"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

type claims = issuertest.Claims

func fixed(token string) func() string { return func() string { return token } }

func TestEachProtocolStoresThePrincipalOfAJWT(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	ctx := testutil.Context(t, timeout)
	ann := g.dial(client.WithToken(g.person("ann", nil)))
	offset := uint64(0)
	for principal, token := range map[string]string{
		"sso:billing:ann@example.org":             g.person("ann", claims{"padding": strings.Repeat("x", 8500)}),
		`sso:billing:Jörg "J" <b>%41@example.org`: g.person(`Jörg "J" <b>%41`, nil),
		"k8s:system:serviceaccount:shop:api":      g.issuer.Token(claims{"aud": "k8s", "sub": "system:serviceaccount:shop:api"}),
	} {
		requirePost(t, g.Addr(), "audit", token, http.StatusOK, "offset")
		_, err := g.dial(client.WithToken(token)).Topic("audit").Produce(ctx, new(logv1.Record))
		require.NoError(t, err)
		require.NoError(t, g.kafka(fixed(token)).ProduceSync(ctx, &kgo.Record{Topic: "audit"}).FirstErr())
		for range 3 {
			stored, err := ann.Topic("audit").Read(ctx, offset)
			require.NoError(t, err)
			require.Equal(t, record.HeaderWriter, stored.GetHeaders()[0].GetKey())
			require.Equal(t, principal, string(stored.GetHeaders()[0].GetValue()))
			offset++
		}
		require.NotContains(t, g.log.String(), token[len(token)-40:])
	}
	require.Contains(t, g.log.String(), "k8s:system:serviceaccount:shop:api", "the access log")
}

func TestRulesAndQuotasFollowThePrincipal(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	requirePost(t, g.Addr(), "orders", g.person("billing:eve", claims{"groups": "sales"}), http.StatusForbidden, "sso:sales:billing:eve@example.org")
	for _, name := range []string{"shop", "proxy1", "sso:billing:ann@example.org"} {
		requirePost(t, g.Addr(), "orders", g.issuer.Token(claims{"aud": "k8s", "sub": name}), http.StatusForbidden, "k8s:"+name)
	}
	// The suggested rule must not become one for another name.
	requirePost(t, g.Addr(), "orders", g.issuer.Token(claims{"aud": "k8s", "sub": "cn=ann, dc=org"}), http.StatusForbidden, `p, \"k8s:cn=ann, dc=org\", orders`)
	ann := g.person("<b>ann", nil)
	requirePost(t, g.Addr(), "first", ann, http.StatusOK, "offset")
	_, body := post(t, g.Addr(), "second", ann)
	require.Contains(t, body, "max_per_principal")
	require.Eventually(t, func() bool {
		page := testutil.Get(t.Context(), t, "http://"+g.cluster.Nodes()[0].Agent().AdminAddr()+"/")
		return strings.Contains(page.Body, "sso:billing:&lt;b&gt;ann@example.org")
	}, timeout, 50*time.Millisecond, "the admin page names the largest user, as text")
	requirePost(t, g.Addr(), "second", g.person("bob", nil), http.StatusOK, "offset")

	before, after := testutil.SeriesAroundFlood(t, g.metrics, func(i int) { post(t, g.Addr(), "orders", g.person(fmt.Sprint("user", i), claims{"groups": "sales"})) })
	require.Equal(t, before, after, "each person would add series")
}

func TestABadTokenLetsNobodyIn(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	ctx := testutil.Context(t, timeout)
	good := g.person("ann", nil)
	for why, token := range map[string]string{
		"has expired":        g.person("ann", claims{"exp": time.Now().Unix() - 1}),
		"unsigned":           unsigned(good),
		"signature is wrong": good[:strings.LastIndex(good, ".")+1],
		"no jwt block":       g.person("ann", claims{"iss": "https://other.example.org"}),
		"for the audience":   g.person("ann", claims{"aud": "other"}),
		"none of the teams":  g.person("ann", claims{"groups": "staff"}),
		"wrong or was":       "guess",
	} {
		requirePost(t, g.Addr(), "orders", token, http.StatusUnauthorized, why)
		_, err := g.dial(client.WithToken(token)).Topic("orders").Produce(ctx, new(logv1.Record))
		require.Equal(t, codes.Unauthenticated, status.Code(err))
		require.ErrorContains(t, err, why)
		err = g.kafka(fixed(token)).Ping(ctx)
		require.ErrorIs(t, err, kerr.SaslAuthenticationFailed)
		require.ErrorContains(t, err, why)
		require.NotContains(t, g.log.String(), token)
	}
	offsets, err := g.dial(client.WithToken(good)).Topic("orders").Offsets(ctx)
	require.NoError(t, err)
	require.Zero(t, offsets.Next)
}

func TestAnOutageLocksNobodyOut(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	ctx := testutil.Context(t, timeout)
	g.issuer.SetDown(true)
	require.NoError(t, g.Close())
	g.start()
	requirePost(t, g.Addr(), "orders", g.person("bob", nil), http.StatusOK, "offset")

	// A new proxy has no keys. Its clients must retry, and not give up.
	require.NoError(t, g.Close())
	g.conf.DataDir = t.TempDir()
	g.conf.Listener.TokenFile = ""
	g.start()
	token := g.person("ann", nil)
	requirePost(t, g.Addr(), "orders", token, http.StatusServiceUnavailable, "try again")
	_, err := g.dial(client.WithToken(token)).Topic("orders").Produce(ctx, new(logv1.Record))
	require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(err))
	require.Contains(t, strings.Join(g.NotReady(), " "), "jwt")
	require.Equal(t, 2.0, testutil.Sum(t, g.metrics, "logproxy_jwt_fetch_failing"))
	produced := make(chan error, 1)
	g.kafka(fixed(token)).Produce(ctx, &kgo.Record{Topic: "orders"}, func(_ *kgo.Record, err error) { produced <- err })
	require.Eventually(t, func() bool { return strings.Contains(g.log.String(), "closed the connection of a Kafka client") }, timeout, time.Millisecond)
	g.issuer.SetDown(false)
	require.NoError(t, <-produced)
	require.Empty(t, g.NotReady())
}
