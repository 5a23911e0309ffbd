package control

import (
	"context"
	"errors"
	"time"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// quietHeartbeat is how often nodes send views to an idle proxy. They still report changes at once. Only a
// node that hangs with its connections open is noticed later.
const quietHeartbeat = 5 * time.Second

// errPaceChanged ends a stream of views so that it restarts at the new pace.
var errPaceChanged = errors.New("the heartbeat interval has changed")

// pace is how often nodes must send a view. Without a slower pace, a thousand idle proxies would cost each
// node a tenth of a CPU.
type pace struct {
	heartbeat time.Duration
	stall     time.Duration   // a watch that is silent for this long is ended
	ctx       context.Context //nolint:containedctx // ends when the pace changes
	cancel    context.CancelFunc
}

// newPace returns the pace of a busy or a quiet proxy. Nodes send two views per stall timeout, so one late
// view does not end the watch.
func newPace(stall time.Duration, quiet bool) *pace {
	p := &pace{heartbeat: max(time.Millisecond, stall/2), stall: stall}
	if quiet {
		p.heartbeat = max(quietHeartbeat, p.heartbeat)
		p.stall = max(2*quietHeartbeat, stall)
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// watchRequest returns the request for a watch. It also asks for a view when a node's position has moved by maxLag/4,
// so that an old view does not make a follower appear to lag.
func (p *pace) watchRequest(maxLag uint64, principal string) *nodev1.WatchClusterRequest {
	return &nodev1.WatchClusterRequest{HeartbeatMs: uint32(p.heartbeat.Milliseconds()), OffsetsStep: maxLag / 4, Positions: true, Principal: principal}
}

// usage tracks the proxy's calls to the nodes.
type usage struct {
	calls   int64     // total over all members at the last check
	quietAt time.Time // the proxy is quiet from then on
	quiet   bool      // the pace is that of a quiet proxy
}

// updatePace sets the pace according to recent calls. It returns when to check again, or zero if the next view
// is soon enough.
func (l *loop) updatePace(ms []*member, now time.Time) time.Time {
	var calls, open int64
	for _, m := range ms {
		calls += m.node.Calls()
		open += m.node.InFlight()
	}
	u := &l.usage
	if u.quietAt.IsZero() || calls != u.calls || open > 0 {
		u.calls = calls
		u.quietAt = now.Add(l.c.cfg.QuietAfter)
	}
	if quiet := !now.Before(u.quietAt); quiet != u.quiet {
		u.quiet = quiet
		l.c.pace.Swap(newPace(l.c.cfg.StallAfter, quiet)).cancel()
	}
	if u.quiet {
		return time.Time{}
	}
	return u.quietAt
}
