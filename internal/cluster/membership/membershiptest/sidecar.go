// Package membershiptest has gossip members that are light enough to run a thousand in one process.
package membershiptest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/logd-io/logd/internal/cluster/membership"
)

// Sidecar is a gossip member that nodes take for a proxy: they list it, probe it and exchange their lists with it.
//
// A Sidecar ignores other Sidecars, since a million entries in their member lists would need several CPUs. It probes
// nodes only as often as a real proxy would, which spreads its probes over all members. It runs memberlist without
// Serf, and so takes no part in a change of keys.
type Sidecar struct{ list *memberlist.Memberlist }

// Config says where a Sidecar listens and which cluster it joins.
type Config struct {
	ID       string
	Host     string // an IP address; the port is a free one
	Label    string
	Key      []byte
	Nodes    []string // host:port of every node
	Sidecars int      // how many Sidecars there will be
}

// Join starts a Sidecar, and returns it when at least one node has responded.
func Join(cfg Config) (*Sidecar, error) {
	tags, err := proxyTags()
	if err != nil {
		return nil, err
	}
	c := memberlist.DefaultLANConfig()
	c.Name = cfg.ID
	c.Label = cfg.Label
	c.SecretKey = cfg.Key
	c.BindAddr, c.BindPort = cfg.Host, 0
	c.Delegate = tags
	c.LogOutput = io.Discard
	c.DelegateProtocolMin = serf.ProtocolVersionMin
	c.DelegateProtocolMax = serf.ProtocolVersionMax
	c.DelegateProtocolVersion = serf.ProtocolVersionMax
	c.Alive = ignoreSidecars{ownID: cfg.ID, tags: tags}
	c.EnableCompression = false
	slowdown := time.Duration(max(1, cfg.Sidecars/max(1, len(cfg.Nodes))))
	c.ProbeInterval = slowdown * c.ProbeInterval
	c.PushPullInterval = slowdown * ExchangeInterval(cfg.Sidecars)
	list, err := memberlist.Create(c)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", cfg.ID, err)
	}
	if _, err := list.Join(cfg.Nodes); err != nil {
		_ = list.Shutdown() // it returns no error
		return nil, fmt.Errorf("%s joins gossip: %w", cfg.ID, err)
	}
	return &Sidecar{list}, nil
}

// Close ends the member without telling the others.
func (s *Sidecar) Close() error { return s.list.Shutdown() }

// ExchangeInterval returns the interval at which a member exchanges its full member list with another, in a cluster of the
// given size.
func ExchangeInterval(members int) time.Duration {
	doublings := bits.Len(uint(max(0, members-1) / 32))
	return time.Duration(1+doublings) * membership.ExchangeInterval
}

// ignoreSidecars is a memberlist.AliveDelegate that refuses the other members with these tags.
type ignoreSidecars struct {
	ownID string
	tags  onlyTags
}

var errIgnored = errors.New("a sidecar ignores other sidecars")

func (d ignoreSidecars) NotifyAlive(n *memberlist.Node) error {
	if n.Name != d.ownID && bytes.Equal(n.Meta, d.tags) {
		return errIgnored
	}
	return nil
}

// onlyTags is a memberlist.Delegate that announces these tags, in Serf's encoding, and does nothing else.
type onlyTags []byte

func proxyTags() (onlyTags, error) {
	const serfMagic = 255
	var tags []byte
	err := codec.NewEncoderBytes(&tags, new(codec.MsgpackHandle)).Encode(map[string]string{"role": string(membership.RoleProxy), "ver": "sidecar"})
	return append(onlyTags{serfMagic}, tags...), err
}

func (t onlyTags) NodeMeta(int) []byte           { return t }
func (onlyTags) NotifyMsg([]byte)                {}
func (onlyTags) GetBroadcasts(int, int) [][]byte { return nil }
func (onlyTags) LocalState(bool) []byte          { return nil }
func (onlyTags) MergeRemoteState([]byte, bool)   {}
