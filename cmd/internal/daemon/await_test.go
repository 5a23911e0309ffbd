package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/daemon"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
)

// delayedResolver is a resolver that knows a host only after a while.
type delayedResolver struct {
	resolvesAt time.Time
	lookupErr  func() error
}

func (n delayedResolver) LookupHost(ctx context.Context, _ string) ([]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if time.Now().Before(n.resolvesAt) {
		return nil, n.lookupErr()
	}
	return []string{"127.0.0.1"}, nil
}

// AwaitHost waits for a name that is published late, and reports the reason without flooding the log.
func TestAwaitHost(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		port := 30000
		lookupErr := func() error { // each lookup has its own source port
			port++
			return fmt.Errorf("read udp 127.0.0.1:%d: connection refused", port)
		}
		var loggedAt []time.Duration
		start := time.Now()
		logWarning := func(_ string, args ...any) {
			require.Contains(t, args, "node1.example")
			loggedAt = append(loggedAt, time.Since(start))
		}
		require.NoError(t, daemon.AwaitHost(t.Context(), cli.Env{}, delayedResolver{start.Add(4 * time.Hour), lookupErr}, "advertise_addr", "node1.example", logWarning))
		require.Less(t, time.Since(start), 4*time.Hour+time.Minute)
		require.Zero(t, loggedAt[0])
		require.Greater(t, len(loggedAt), 4*4)
		require.Less(t, len(loggedAt), 4*4+10)
	})
}

// silentResolver is a resolver whose nameservers are all silent.
type silentResolver struct{}

func (silentResolver) LookupHost(ctx context.Context, _ string) ([]string, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

func TestAwaitHostReportsSilentNameservers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		var firstLoggedAt time.Duration
		err := daemon.AwaitHost(ctx, cli.Env{}, silentResolver{}, "advertise_addr", "node1.example", func(string, ...any) {
			if firstLoggedAt == 0 {
				firstLoggedAt = time.Since(start)
			}
		})
		require.Error(t, err)
		require.Equal(t, 10*time.Second, firstLoggedAt)
	})
}

func TestAwaitHostEndsWithItsContext(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, errors.New("told to stop"))
		defer cancel()
		never := delayedResolver{time.Now().Add(time.Hour), func() error { return errors.New("no such host") }}
		err := daemon.AwaitHost(ctx, cli.Env{}, never, "advertise_addr", "node1.example", func(string, ...any) {})
		require.ErrorContains(t, err, `advertise_addr "node1.example": told to stop`)
		for _, host := range []string{"", "10.0.0.1", "::1"} {
			require.NoError(t, daemon.AwaitHost(t.Context(), cli.Env{}, never, "advertise_addr", host, nil))
		}
	})
}

// AwaitHost asks the service manager for more time while it waits for a name. It sends nothing if the
// name resolves at once.
func TestAwaitHostTellsTheServiceManager(t *testing.T) {
	m := newManager(t, filepath.Join(testutil.SocketDir(t), "notify"))
	quiet := func(string, ...any) {}
	lookupErr := func() error { return errors.New("no such host") }
	for _, host := range []string{"", "10.0.0.1", "node0.example"} {
		require.NoError(t, daemon.AwaitHost(t.Context(), m.env(), delayedResolver{lookupErr: lookupErr}, "advertise_addr", host, quiet))
	}
	late := delayedResolver{time.Now().Add(time.Second), lookupErr}
	require.NoError(t, daemon.AwaitHost(t.Context(), m.env(), late, "advertise_addr", "node1.example", quiet))
	message := m.next()
	require.Equal(t, "waiting for an address of node1.example", message["STATUS"])
	require.NotEmpty(t, message["EXTEND_TIMEOUT_USEC"])
}
