package cli

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/logd-io/logd/internal/wait"
)

// How often a name without an address is looked up again, and how often that is reported.
const (
	lookMin = 250 * time.Millisecond
	lookMax = 5 * time.Second
	sayMax  = 5 * time.Minute
	lookIn  = 10 * time.Second // limit for one lookup, so that a silent name server is reported soon
)

// Resolver looks up the addresses of a host, as [net.Resolver] does.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// AwaitHost blocks until host, the value of the named setting, resolves to an address: a DNS name is often published
// some time after its process has started. It passes the lookup error to logWarning at the first failure, whenever the
// error changes, and otherwise at growing intervals. It also tells the service manager that the process is waiting. It
// returns an error only if ctx ends.
func AwaitHost(ctx context.Context, env Env, resolver Resolver, setting, host string, logWarning func(msg string, args ...any)) error {
	if host == "" || net.ParseIP(host) != nil {
		return nil
	}
	var opened func()
	pause, quiet := lookMin, 10*time.Second
	var told string
	var toldAt time.Time
	for {
		looking, cancel := context.WithTimeout(ctx, lookIn)
		_, err := resolver.LookupHost(looking, host)
		cancel()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s %q: %w", setting, host, context.Cause(ctx))
		}
		if opened == nil {
			opened = Opening(env, "waiting for an address of "+host)
			defer opened()
		}
		switch now := time.Now(); {
		case err.Error() == told && now.Sub(toldAt) < quiet:
		default:
			if err.Error() == told {
				quiet = min(2*quiet, sayMax)
			}
			told, toldAt = err.Error(), now
			logWarning("not started yet: a host name does not resolve; trying again", "setting", setting, "name", host, "err", err)
		}
		_ = wait.Sleep(ctx, pause) // the next round sees that ctx has ended
		pause = min(2*pause, lookMax)
	}
}
