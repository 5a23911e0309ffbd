package peer

import (
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/node/autopilot"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// HealthCheck is the leader's regular call to each node.
type HealthCheck struct {
	Client        *Client
	NoteRetention func(id string, reported *nodev1.Retention)
	NoteClock     func(id string, clock, sent, received time.Time)
}

// Fetch asks another node for what autopilot needs to know. It also notes that node's clock and
// settings, for retention.
func (h *HealthCheck) Fetch(ctx context.Context, id string) (autopilot.Stats, error) {
	sent := time.Now()
	st, err := h.Client.Stats(ctx, id)
	switch {
	case apierr.Answered(err):
		// A node that refuses the call is alive. Autopilot would remove a silent one.
		return autopilot.Stats{}, fmt.Errorf("stats of %s: %w: %w", id, autopilot.ErrRefused, err)
	case err != nil:
		return autopilot.Stats{}, fmt.Errorf("stats of %s: %w", id, err)
	}
	if got := st.GetNodeId(); got != id { // a new node under the old name and address
		return autopilot.Stats{}, fmt.Errorf("stats of %s: node %s responded instead", id, got)
	}
	h.NoteRetention(id, st.GetRetention())
	if ns := st.GetClockUnixNano(); ns != 0 {
		h.NoteClock(id, time.Unix(0, ns), sent, time.Now())
	}
	contact := time.Duration(st.GetLastContactMs()) * time.Millisecond
	return autopilot.Stats{LastContact: contact, LastIndex: st.GetLastIndex(), LastTerm: st.GetLastTerm(), IsDiskLow: st.GetDiskLow()}, nil
}

// ClockOf asks a node for the time of its own clock.
func (c *Client) ClockOf(ctx context.Context, id string) (time.Time, error) {
	st, err := c.Stats(ctx, id)
	if err != nil {
		return time.Time{}, err
	}
	if st.GetNodeId() != id || st.GetClockUnixNano() == 0 {
		return time.Time{}, fmt.Errorf("the response of node %s lacks the clock of %s", st.GetNodeId(), id)
	}
	return time.Unix(0, st.GetClockUnixNano()), nil
}
