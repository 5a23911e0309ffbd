package agent

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/registrar"
)

// readyPollInterval is how often readiness is polled, since some of its changes send no notification.
const readyPollInterval = time.Second

// openRegister prepares the registration of this node in ZooKeeper, if it is configured.
func (a *Agent) openRegister() (err error) {
	a.registrar, err = registrar.Open(a.cfg.Register, registrar.Process{
		Program: "logd", Address: func() (string, error) { return a.advertised(a.addrs.RPC) },
		Dial: a.names.DialContext, Registerer: a.deps.Registry, Logger: a.logger.Named("register"), Events: a.events,
	})
	return err
}

// registeredPath returns the path at which this node is registered, or "".
func (a *Agent) registeredPath() string {
	if a.registrar == nil {
		return ""
	}
	return a.registrar.Member()
}

// reportReadiness tells the registrar whether this node can serve, until ctx ends.
func (a *Agent) reportReadiness(ctx context.Context) error {
	tick := wait.NewTicker(readyPollInterval)
	defer tick.Stop()
	for {
		changed := a.replica.Changes()
		a.registrar.SetReady(len(a.NotReady()) == 0)
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}
