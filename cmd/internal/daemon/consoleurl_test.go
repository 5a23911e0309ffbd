package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/daemon"
	"github.com/logd-io/logd/internal/clients/cli"
)

func TestConsoleFacts(t *testing.T) {
	for want, got := range map[string][]cli.Fact{
		"http://127.0.0.1:4000/ui/":        daemon.ConsoleFacts("127.0.0.1:0", "127.0.0.1:4000", false),
		"http://[::1]:8410/ui/":            daemon.ConsoleFacts("[::1]:8410", "[::1]:8410", false),
		"http://localhost:8410/ui/":        daemon.ConsoleFacts("0.0.0.0:8410", "192.0.2.1:8410", false),
		"https://localhost:8410/ui/":       daemon.ConsoleFacts(":8410", "[::]:8410", true),
		"https://log.example.com:8410/ui/": daemon.ConsoleFacts("log.example.com:8410", "192.0.2.1:8410", true),
	} {
		require.Equal(t, []cli.Fact{{Name: "Console", Value: want}}, got)
	}
	require.Empty(t, daemon.ConsoleFacts("/run/log.sock", "unix:///run/log.sock", false))
}
