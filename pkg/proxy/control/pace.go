package control

import (
	"context"
	"errors"
	"time"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

// quietHeartbeat is how often nodes speak to a proxy without calls. What changes they tell at
// once all the same; only a node that hangs without closing its connections is noticed later.
const quietHeartbeat = 5 * time.Second

// errPace ends a stream of views that goes on at another pace.
var errPace = errors.New("another pace")

// pace is how often nodes have to speak. A thousand idle proxies would otherwise cost each
// node a tenth of a CPU.
type pace struct {
	heartbeat time.Duration
	stall     time.Duration   // a watch that says nothing for so long is given up
	over      context.Context //nolint:containedctx // ends when there is another pace
	end       context.CancelFunc
}

// newPace returns the pace of a proxy with calls, or of a quiet one. Nodes speak twice in the
// time after which silence counts against them, so that one late view does not.
func newPace(stall time.Duration, quiet bool) *pace {
	p := &pace{heartbeat: max(time.Millisecond, stall/2), stall: stall}
	if quiet {
		p.heartbeat, p.stall = max(quietHeartbeat, p.heartbeat), max(2*quietHeartbeat, stall)
	}
	p.over, p.end = context.WithCancel(context.Background())
	return p
}

// asks is what a watch asks for. The nodes also speak before their positions have moved so far
// that a follower may be taken for one that lags.
func (p *pace) asks(maxLag uint64) *nodev1.WatchClusterRequest {
	return &nodev1.WatchClusterRequest{HeartbeatMs: uint32(p.heartbeat.Milliseconds()), OffsetsStep: maxLag / 4, Positions: true}
}

// usage is what the loop knows of calls to its nodes.
type usage struct {
	calls int64     // to all members so far, at the last look
	until time.Time // the proxy is quiet from then on
	quiet bool      // the pace is that of a quiet proxy
}

// keepPace sets the pace by the calls there have been, and returns when to look again; zero:
// with the next view.
func (l *loop) keepPace(ms []*member, now time.Time) time.Time {
	var calls, open int64
	for _, m := range ms {
		calls += m.node.Calls()
		open += m.node.InFlight()
	}
	u := &l.usage
	if u.until.IsZero() || calls != u.calls || open > 0 {
		u.calls, u.until = calls, now.Add(l.c.cfg.QuietAfter)
	}
	if quiet := !now.Before(u.until); quiet != u.quiet {
		u.quiet = quiet
		l.c.pace.Swap(newPace(l.c.cfg.StallAfter, quiet)).end()
	}
	if u.quiet {
		return time.Time{}
	}
	return u.until
}
