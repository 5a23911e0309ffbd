package server_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

func TestNarrowingAProxyEndsOnlyTheStreamsOfOtherPrincipals(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	follow := func(principal string) nodev1.Node_FetchStreamClient {
		s, err := p.proxyFor("p1", principal).FetchStream(ctxOf(t), &nodev1.FetchRequest{HeartbeatMs: 10})
		require.NoError(t, err)
		_, err = s.Recv()
		require.NoError(t, err)
		return s
	}
	alice, bob := follow("alice"), follow("bob")
	p.reload(strings.Replace(aliceAndBob, "*, impersonate", "alice, impersonate.as", 1))
	var err error
	for err == nil {
		_, err = bob.Recv()
	}
	requireDenied(t, err, "p1 may not impersonate bob")
	p.put("afterwards")
	for {
		got, err := alice.Recv()
		require.NoError(t, err)
		if strings.Contains(got.String(), "afterwards") {
			return
		}
	}
}
