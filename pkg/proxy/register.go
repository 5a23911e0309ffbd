package proxy

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/cluster/registrar"
)

// openRegister prepares the registration of the listener in ZooKeeper, if it is configured.
func (p *Proxy) openRegister(reg prometheus.Registerer) (err error) {
	p.registrar, err = registrar.Open(p.cfg.Register, registrar.Process{
		Program: "logproxy", Address: func() (string, error) { return p.cfg.Listener.Advertised(p.lis.Addr().String()) },
		Dial: p.names.DialContext, Registerer: reg, Logger: p.log.Named("register"), Events: p.events,
	})
	return err
}

// keepRegistered keeps the proxy registered in ZooKeeper while it is ready, until ctx ends.
func (p *Proxy) keepRegistered(ctx context.Context) error {
	if p.registrar == nil {
		return nil
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { p.Follow(ctx, func() { p.registrar.SetReady(len(p.NotReady()) == 0) }) })
	return p.registrar.Run(ctx)
}
