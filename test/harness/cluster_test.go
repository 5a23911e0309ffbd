package harness_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/harness"
)

func TestReadyReportsAProcessThatEndedUnnoticed(t *testing.T) {
	c, err := harness.New(harness.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	defer c.Close()
	p, err := c.AddProxy("")
	require.NoError(t, err)
	p.Path, p.Args = os.Args[0], []string{"-test.run=^$"}
	require.NoError(t, p.Start())
	require.Eventually(t, func() bool { return !p.IsRunning() }, time.Minute, 10*time.Millisecond)
	require.ErrorContains(t, c.Ready(t.Context()), "proxy1 has ended")

	_, err = p.Wait(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Ready(t.Context()))
}
