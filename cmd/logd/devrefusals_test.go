package main

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestDevLogsOnlyWhyItRefusedClients(t *testing.T) {
	t.Parallel()
	var lines testutil.Log
	logger, err := devLogger("", &lines)
	require.NoError(t, err)
	opt := devOptions(t)
	opt.Nodes = 1
	opt.Kafka = []string{"127.0.0.1:0"}
	opt.Logger = logger
	c, err := devcluster.Start(opt)
	require.NoError(t, err)
	defer c.Close()
	waitClusterReady(t, c)

	mistakes := []struct{ address, request, why string }{
		{c.Proxy(), "\x00\x00\x00\x0e\x00\x12\x00\x00\x00\x00\x00\x01\x00\x04shop", "the address of kafka.listen, " + c.Kafka()[0]},
		{c.Kafka()[0], "GET / HTTP/1.1\r\n\r\n", "this port serves only Kafka's protocol"},
	}
	for _, m := range mistakes {
		conn, err := net.Dial("tcp", m.address)
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.Write([]byte(m.request))
		require.NoError(t, err)
		testutil.Eventually(t, testTimeout, func() error {
			if len(lines.With(m.why)) == 0 {
				return fmt.Errorf("no %q in:\n%s", m.why, lines.String())
			}
			return nil
		})
	}
	// Raft has warned of the first election meanwhile.
	require.Equal(t, len(mistakes), strings.Count(lines.String(), "\n"), lines.String())
}
