package agent

import (
	"errors"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/node/autopilot"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// submitter adapts the replica to the server's interface.
type submitter struct{ *replica.Replica }

func (s submitter) Submit(b replica.Batch) (server.PendingBatch, error) { return s.Replica.Submit(b) }

// keyring adapts gossip's keyring to the server's interface.
type keyring struct{ g *membership.Gossip }

func (k keyring) ListKeys() (*nodev1.Keyring, error) { return toAPI(k.g.Keyring()) }

func (k keyring) InstallKey(key []byte) (*nodev1.Keyring, error) { return toAPI(k.g.InstallKey(key)) }

func (k keyring) UseKey(id string, force bool) (*nodev1.Keyring, error) {
	return toAPI(k.g.UseKey(id, force))
}

func (k keyring) RemoveKey(id string, force bool) (*nodev1.Keyring, error) {
	return toAPI(k.g.RemoveKey(id, force))
}

func toAPI(ring membership.Keyring, err error) (*nodev1.Keyring, error) {
	var refused *membership.KeyringError
	switch {
	case errors.As(err, &refused):
		return nil, apierr.Invalid{Why: refused.Error()}
	case errors.Is(err, membership.ErrClosed):
		return nil, apierr.Draining{}
	case err != nil:
		return nil, err
	}
	out := &nodev1.Keyring{Members: uint32(ring.Members), Answered: uint32(ring.Answered), Down: ring.Skipped()}
	for _, key := range ring.Keys {
		out.Keys = append(out.Keys, &nodev1.GossipKey{Id: key.ID, Has: uint32(key.Has), Speaks: uint32(key.Encrypts)})
	}
	return out, nil
}

// autopilotState converts autopilot's view of the servers' health, which is nil while this node does not lead.
func autopilotState(st *autopilot.State) *nodev1.Autopilot {
	if st == nil {
		return nil
	}
	out := &nodev1.Autopilot{Healthy: st.Healthy, FailureTolerance: uint32(max(st.FailureTolerance, 0))}
	for _, h := range st.Servers {
		out.Servers = append(out.Servers, serverHealth(h))
	}
	return out
}

func serverHealth(h autopilot.Server) *nodev1.ServerHealth {
	contact := int64(-1) // otherwise -1 ns would become 0 ms
	if h.LastContact >= 0 {
		contact = h.LastContact.Milliseconds()
	}
	return &nodev1.ServerHealth{
		Id: h.ID, Voter: h.Voter, Leader: h.Leader, Gossip: h.Gossip, Healthy: h.Healthy, DiskLow: h.IsDiskLow,
		StableMs: h.Stable.Milliseconds(), LastContactMs: contact,
		LastIndex: h.LastIndex, LastTerm: h.LastTerm, DeadMs: h.Dead.Milliseconds(),
	}
}

// announceInterval converts the configured interval of announcements for the replica: 0 (off) becomes -1.
func announceInterval(configured time.Duration) time.Duration {
	if configured == 0 {
		return -1
	}
	return configured
}

func rates(c *config.Node) throttle.Rates {
	r := throttle.Rates{Produce: int64(c.Limits.ProduceRate), Consume: int64(c.Limits.ConsumeRate), Requests: c.Limits.RequestRate}
	for _, b := range c.RateLimits {
		o := throttle.Override{Pattern: b.Principal, Produce: (*int64)(b.ProduceRate), Consume: (*int64)(b.ConsumeRate), Requests: b.RequestRate}
		r = r.With(o)
	}
	return r
}
