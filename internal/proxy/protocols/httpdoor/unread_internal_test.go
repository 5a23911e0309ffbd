package httpdoor

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestUnwantedBodiesTakeBoundedTime(t *testing.T) {
	for name, c := range map[string]struct{ pause, drain, want time.Duration }{
		"silent":  {time.Hour, time.Hour, connPause},
		"endless": {time.Second, time.Hour, time.Minute},
		"drained": {time.Hour, time.Second, time.Second},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			draining, cancel := context.WithTimeout(t.Context(), c.drain)
			defer cancel()
			server, client := net.Pipe()
			var sender sync.WaitGroup
			defer sender.Wait()
			sender.Go(func() {
				for err := error(nil); err == nil; time.Sleep(c.pause) {
					_, err = client.Write([]byte("x"))
				}
			})
			conn := &Conn{Conn: server, api: &Door{draining: draining, timeout: time.Minute}, Abort: func() { _ = server.Close() }}
			conn.mayBeSending.Store(true)
			start := time.Now()
			require.NoError(t, conn.Close())
			require.Equal(t, c.want, time.Since(start), name)
		})
	}
}
