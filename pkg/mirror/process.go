package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/process/certwatch"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Process is a mirror with its admin server. It reloads certificates that change.
type Process struct {
	m     *Mirror
	page  *adminpage.Page
	admin *telemetry.Admin
	certs []*certwatch.Watcher
}

// Listen binds the admin address. The mirror must be configured with the addresses of both clusters.
func (m *Mirror) Listen(reg *prometheus.Registry) (_ *Process, err error) {
	p := &Process{m: m}
	for setting, source := range map[string]*tlsconf.Source{"mirror.from.tls": m.source.tls, "mirror.to.tls": m.target.tls} {
		w, err := certwatch.New(certwatch.Config{Source: source, Setting: setting, Logger: m.log.Named("tls"), Registerer: reg, Events: m.events})
		if err != nil {
			return nil, err
		}
		p.certs = append(p.certs, w)
	}
	if err := m.register(reg); err != nil {
		return nil, err
	}
	brief := func() any { // without the topics, since the page fetches the status every second
		s := m.Last()
		s.Topics = nil
		return s
	}
	p.page, err = adminpage.New(adminpage.Config{View: m.view, Status: brief, Events: m.events, NoTail: "A mirror shows no records.", Logger: m.log})
	if err != nil {
		return nil, err
	}
	p.admin, err = telemetry.OpenAdmin(telemetry.AdminOptions{
		Program: "logd-mirror", Address: m.cfg.AdminAddress, Gatherer: reg, Page: p.page, Logger: m.log.Named("admin"),
		Ready: func() []string { return m.Last().Problems }, Status: func() any { return m.Last() },
	})
	if err != nil {
		return nil, fmt.Errorf("mirror.admin_address: %w", err)
	}
	return p, nil
}

// AdminAddr returns the host:port of the admin server.
func (p *Process) AdminAddr() string { return p.admin.Addr().String() }

// Run runs Mirror.Follow, the admin server and the certificate watchers until ctx ends or one of them fails.
func (p *Process) Run(ctx context.Context) error {
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return p.admin.Run(ctx) })
	for _, w := range p.certs {
		parts.Go(func() error { return w.Run(ctx) })
	}
	parts.Go(func() error { return errors.Join(p.m.Follow(ctx), p.page.Close()) })
	return parts.Wait()
}

// Close releases the admin address.
func (p *Process) Close() error { return p.admin.Close() }
