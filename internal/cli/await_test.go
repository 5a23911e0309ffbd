package cli_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/testutil"
)

// names is a resolver that knows a host only after a while.
type names struct {
	from time.Time
	why  func() error
}

func (n names) LookupHost(ctx context.Context, _ string) ([]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if time.Now().Before(n.from) {
		return nil, n.why()
	}
	return []string{"127.0.0.1"}, nil
}

// AwaitHost waits for a name that is published late, and reports the reason without flooding the log.
func TestAwaitHost(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		port := 30000
		why := func() error { // each lookup has its own source port
			port++
			return fmt.Errorf("read udp 127.0.0.1:%d: connection refused", port)
		}
		var said []time.Duration
		start := time.Now()
		say := func(_ string, args ...any) {
			require.Contains(t, args, "node1.example")
			said = append(said, time.Since(start))
		}
		require.NoError(t, cli.AwaitHost(t.Context(), cli.Env{}, names{start.Add(4 * time.Hour), why}, "advertise_addr", "node1.example", say))
		require.Less(t, time.Since(start), 4*time.Hour+time.Minute)
		require.Zero(t, said[0])
		require.Greater(t, len(said), 4*4)
		require.Less(t, len(said), 4*4+10)
	})
}

// silentResolver is a resolver whose nameservers are all silent.
type silentResolver struct{}

func (silentResolver) LookupHost(ctx context.Context, _ string) ([]string, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

func TestAwaitHostTellsOfSilentNameservers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		var said time.Duration
		err := cli.AwaitHost(ctx, cli.Env{}, silentResolver{}, "advertise_addr", "node1.example", func(string, ...any) {
			if said == 0 {
				said = time.Since(start)
			}
		})
		require.Error(t, err)
		require.Equal(t, 10*time.Second, said)
	})
}

func TestAwaitHostEnds(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, errors.New("told to stop"))
		defer cancel()
		never := names{time.Now().Add(time.Hour), func() error { return errors.New("no such host") }}
		err := cli.AwaitHost(ctx, cli.Env{}, never, "advertise_addr", "node1.example", func(string, ...any) {})
		require.ErrorContains(t, err, `advertise_addr "node1.example": told to stop`)
		for _, host := range []string{"", "10.0.0.1", "::1"} {
			require.NoError(t, cli.AwaitHost(t.Context(), cli.Env{}, never, "advertise_addr", host, nil))
		}
	})
}

// AwaitHost asks the service manager for more time while it waits for a name. It sends nothing if the
// name resolves at once.
func TestAwaitHostTellsTheServiceManager(t *testing.T) {
	m := newManager(t, filepath.Join(t.TempDir(), "notify"))
	quiet := func(string, ...any) {}
	why := func() error { return errors.New("no such host") }
	for _, host := range []string{"", "10.0.0.1", "node0.example"} {
		require.NoError(t, cli.AwaitHost(t.Context(), m.env(), names{why: why}, "advertise_addr", host, quiet))
	}
	late := names{time.Now().Add(time.Second), why}
	require.NoError(t, cli.AwaitHost(t.Context(), m.env(), late, "advertise_addr", "node1.example", quiet))
	said := m.next()
	require.Equal(t, "waiting for an address of node1.example", said["STATUS"])
	require.NotEmpty(t, said["EXTEND_TIMEOUT_USEC"])
}
