package daemon

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
)

// The timing of the lookups for a name that has no address yet.
const (
	minLookupPause = 250 * time.Millisecond
	maxLookupPause = 5 * time.Second
	lookupTimeout  = 10 * time.Second // limit for one lookup, so that a silent name server is reported soon
)

// Resolver looks up the addresses of a host, as [net.Resolver] does.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// AwaitHost blocks until host, the value of the named setting, resolves to an address: a DNS name is often published
// some time after its process has started. It passes the lookup error to logWarning when that error first
// occurs, and then at growing intervals. It also tells the service manager that the process is waiting. It
// returns an error only if ctx ends.
func AwaitHost(ctx context.Context, env cli.Env, resolver Resolver, setting, host string, logWarning func(msg string, args ...any)) error {
	if host == "" || net.ParseIP(host) != nil {
		return nil
	}
	var stopExtending func()
	backoff := wait.Backoff{Min: minLookupPause, Max: maxLookupPause}
	var repeats loglimit.Repeats
	for {
		lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
		_, err := resolver.LookupHost(lookupCtx, host)
		cancel()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s %q: %w", setting, host, context.Cause(ctx))
		}
		if stopExtending == nil {
			stopExtending = ExtendStartTimeout(env, "waiting for an address of "+host)
			defer stopExtending()
		}
		if repeats.Allow(err.Error()) {
			logWarning("not started yet: a host name does not resolve; trying again", "setting", setting, "name", host, "err", err)
		}
		_ = wait.Sleep(ctx, backoff.Next()) // the next round sees that ctx has ended
	}
}
