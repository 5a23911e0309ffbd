package netlimit_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/testutil"
)

func TestFailedHandshakesAreLoggedOnceAMinute(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var out bytes.Buffer
		log := hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Warn})
		var f netlimit.Failures
		from := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: 7}
		f.Log(log, from, io.EOF) // a health check
		f.Log(log, from, fmt.Errorf("read: %w", net.ErrClosed))
		require.Empty(t, out.String())
		for range 60 {
			f.Log(log, from, errors.New("no certificate"))
			time.Sleep(time.Second)
		}
		require.Equal(t, 1, strings.Count(out.String(), "\n"), out.String())
		require.Contains(t, out.String(), `failed=1 newest=10.0.0.7:7 err="no certificate"`)
		out.Reset()
		f.Log(log, from, errors.New("expired"))
		require.Contains(t, out.String(), `failed=60 newest=10.0.0.7:7 err=expired`)
	})
}
