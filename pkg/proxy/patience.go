package proxy

import (
	"cmp"
	"net"
	"time"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/observe/loglimit"
)

// cutLogRule limits the lines about clients that were cut off, since a network fault cuts off many at once.
var cutLogRule = loglimit.Rule{Period: time.Minute, Burst: 10}

// patienceFor returns how long the proxy waits for the client at remote, over gRPC and HTTP alike.
func (p *Proxy) patienceFor(remote net.Addr) netlimit.Patience {
	patience := netlimit.Patience{
		PingInterval: cmp.Or(p.cfg.Limits.PingInterval, pingTime), Timeout: p.cfg.Limits.StallTimeout,
		OnCut: func(after time.Duration, isWatched bool) { p.reportCut(remote, after, isWatched) },
	}
	if netlimit.IsLocal(remote) {
		// The pings stay, since they keep a local nginx from ending a quiet stream.
		patience.Timeout = 0
		patience.AcceptsPings = true
	}
	return patience
}

func (p *Proxy) reportCut(remote net.Addr, after time.Duration, isWatched bool) {
	p.bounds.calls.m.refusedConns.WithLabelValues("stalled").Inc()
	if _, ok := p.bounds.cutLog.Allow(cutLogRule, struct{}{}); !ok {
		return
	}
	remedy := "if it is only slow, raise limits.stall_timeout"
	if isWatched {
		remedy = "it owns an exclusive cursor, so its connection must keep reading while it works"
	}
	p.log.Warn("a client was cut off: it neither reads nor responds", "remote", remote, "for", after, "remedy", remedy)
}
