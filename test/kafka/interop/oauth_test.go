package interop_test

import (
	"crypto/tls"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/test/identity/provider"
)

// Each client has the settings of docs/ops/identity.md, and works for longer than two tokens last.
func TestIdentityClientsRenewTheirTokens(t *testing.T) {
	suite.Join(t, "identity")
	const root = "../../.."
	issuer := provider.Start(t, 15*time.Second, "http://127.0.0.1/unused")
	w := start(t)
	gateway := w.Proxy[2]
	gateway.Args = append(gateway.Args, "-config", writeFile(t, issuer.Block(t, root, "hcl issuer")))
	require.NoError(t, gateway.Kill())
	w.up(t)
	isAccepted := acceptanceAt(t, "https://"+gateway.Addr, tlstest.Trusting(t, w.CA().CertFile))

	// The jars of Kafka's tools have Jackson.
	javaClient := clientNamed("java-4")
	javaClient.command = slices.Insert(slices.Clone(javaClient.command), 1, "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="+issuer.URL+"/token")
	javaClient.command[slices.Index(javaClient.command, "-cp")+1] += ":" + tools + "admin/jars/*"
	clients := map[string]client{"java": javaClient, "librdkafka": clientNamed("confluent-kafka")}
	options := func(name string) []string {
		return append(strings.Split(strings.TrimSpace(issuer.Block(t, root, "properties "+name)), "\n"), "ca="+w.CA().CertFile)
	}
	for writer, reader := range map[string]string{"java": "librdkafka", "librdkafka": "java"} {
		t.Run(writer+"-to-"+reader, func(t *testing.T) {
			const most = 2000
			w.createTopic(t, 1)
			producer := clients[writer].start(t, "produce", w.gateway, options(writer)...)
			consumer := clients[reader].startConsumer(t, w.gateway, most, options(reader)...)
			sent := numbered(0, most, 10)
			producer.send(sent[:1])
			w.awaitRecords(t, 1)
			next := 1
			for range 2 {
				for watched := issuer.Token(t, ""); isAccepted(watched); next++ {
					producer.send(sent[next : next+1])
					time.Sleep(200 * time.Millisecond) // paces the producer
				}
			}
			producer.send(sent[next:])
			producer.finish()
			requireLines(t, lines(w.requireStored(t, clients[writer], sent)), consumer.finish(), reader)
			require.Empty(t, testutil.LinesWith(testutil.ReadFile(t, gateway.Log), "Kafka", "token"), "no connection was refused, or closed at its token's expiry")
		})
	}
}

// acceptanceAt returns a function that says whether the proxy at the URL accepts a token.
func acceptanceAt(t *testing.T, url string, secure *tls.Config) func(token string) bool {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	return func(token string) bool {
		page, err := testutil.Fetch(t.Context(), web, url+"/v1/topics", "Authorization", "Bearer "+token)
		require.NoError(t, err)
		return page.Code != http.StatusUnauthorized
	}
}
