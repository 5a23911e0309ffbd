package kafka

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
)

// outage measures for how long the proxy has had no leader.
type outage struct {
	began atomic.Pointer[time.Time] // nil: there is a leader
}

// watch follows the tables until ctx ends.
func (o *outage) watch(ctx context.Context, tables relay.Tables) {
	for {
		table := tables.Load()
		if table.Leader != nil {
			o.began.Store(nil)
		} else if o.began.Load() == nil {
			o.began.Store(new(time.Now()))
		}
		if wait.For(ctx, table.Superseded()) != nil {
			return
		}
	}
}

// duration returns 0 while there is a leader.
func (o *outage) duration() time.Duration {
	if began := o.began.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// awaitLeaderChange returns when the present leader is no longer the leader, or ctx ends. Without a leader it returns at once.
func (s *Server) awaitLeaderChange(ctx context.Context) {
	table := s.Relay.Tables.Load()
	first := table.Leader
	for table.Leader != nil && table.Leader.ID() == first.ID() {
		if wait.For(ctx, table.Superseded()) != nil {
			return
		}
		table = s.Relay.Tables.Load()
	}
}
