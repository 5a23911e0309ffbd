package membership

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/base/wait"
)

// Tags is what a member announces about itself. It may change while the member runs.
type Tags struct {
	RPCAddr  string // host:port for others to dial; empty: cannot serve yet
	HasState bool
	Expect   int
	Draining bool
	DiskLow  bool
	Version  string
	Cluster  string // uuid; empty: in no cluster yet
	Policy   string // the digest of a node's access policy; empty: unknown
}

// The keys on the wire. They are short because all tags of a member must fit into TagsBytes.
// Unknown keys are ignored, so that newer members can announce more.
const (
	tagRole     = "role"
	tagRPCAddr  = "rpc"
	tagState    = "st"
	tagExpect   = "exp"
	tagDraining = "dr"
	tagDiskLow  = "low"
	tagVersion  = "ver"
	tagCluster  = "id"
	tagPolicy   = "acl"
	tagKeyCalls = "k" // the member takes its gossip keys by the calls of keycall.go; any other is too old
)

// TagsBytes is the limit of a member's encoded tags. Memberlist panics above it, so encodeTags
// checks the size.
const TagsBytes = 512

// TagsError reports tags that cannot be encoded or decoded.
type TagsError struct{ Reason string }

func (e *TagsError) Error() string { return "gossip tags: " + e.Reason }

// checkSpace fails if the tags that change later, such as Draining, will not fit beside the
// constant ones. Otherwise a node could turn out unable to announce that it drains.
func checkSpace(role Role, t Tags) error {
	t.HasState = true
	t.Draining = true
	t.DiskLow = role == RoleStorage
	if len(t.Cluster) < uuidBytes {
		t.Cluster = strings.Repeat("x", uuidBytes)
	}
	if t.Policy != "" && len(t.Policy) < policyBytes {
		t.Policy = strings.Repeat("x", policyBytes)
	}
	_, err := encodeTags(role, t)
	return err
}

const (
	uuidBytes   = 36 // the length of a cluster's uuid
	policyBytes = 12 // the length of a policy's digest
)

func checkRole(role Role) error {
	if role != RoleStorage && role != RoleProxy {
		return &TagsError{fmt.Sprintf("role %q is neither %s nor %s", role, RoleStorage, RoleProxy)}
	}
	return nil
}

// encodeTags returns the tags for Serf, and omits tags whose value is zero.
func encodeTags(role Role, t Tags) (map[string]string, error) {
	if err := checkRole(role); err != nil {
		return nil, err
	}
	if t.Expect < 0 {
		return nil, &TagsError{fmt.Sprintf("bootstrap_expect %d: negative", t.Expect)}
	}
	m := map[string]string{tagRole: string(role), tagKeyCalls: "1"}
	put := func(key, value string) {
		if value != "" {
			m[key] = value
		}
	}
	flag := func(key string, on bool) {
		if on {
			m[key] = "1"
		}
	}
	put(tagRPCAddr, t.RPCAddr)
	put(tagVersion, t.Version)
	put(tagCluster, t.Cluster)
	put(tagPolicy, t.Policy)
	if t.Expect > 0 {
		put(tagExpect, strconv.Itoa(t.Expect))
	}
	flag(tagState, t.HasState)
	flag(tagDraining, t.Draining)
	flag(tagDiskLow, t.DiskLow)
	// Serf encodes the tags as one magic byte and msgpack: at most 5 bytes before the map and 5
	// before each string.
	size := 1 + 5
	for k, v := range m {
		size += 5 + len(k) + 5 + len(v)
	}
	if size >= TagsBytes {
		return nil, &TagsError{fmt.Sprintf("%d bytes, but fewer than %d are allowed (RPC address %d, version %d)",
			size, TagsBytes, len(t.RPCAddr), len(t.Version))}
	}
	return m, nil
}

func decodeTags(m map[string]string) (Role, Tags, error) {
	role := Role(m[tagRole])
	if err := checkRole(role); err != nil {
		return "", Tags{}, err
	}
	t := Tags{
		RPCAddr: m[tagRPCAddr], Version: m[tagVersion], Cluster: m[tagCluster], Policy: m[tagPolicy],
		HasState: m[tagState] == "1", Draining: m[tagDraining] == "1", DiskLow: m[tagDiskLow] == "1",
	}
	if s := m[tagExpect]; s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 0 {
			return "", Tags{}, &TagsError{fmt.Sprintf("bootstrap_expect %q", s)}
		}
		t.Expect = n
	}
	return role, t, nil
}

// SetTags calls the given function to edit the tags that this member announces. It does not block: Run announces
// the newest result. Tags that are too long are logged, and the old ones stay.
func (g *Gossip) SetTags(change func(*Tags)) {
	g.tagsMu.Lock()
	defer g.tagsMu.Unlock()
	next := *g.wanted.Load()
	change(&next)
	if _, err := encodeTags(g.role, next); err != nil {
		g.log.Error("cannot encode the new gossip tags; this node keeps the old ones", "err", err)
		return
	}
	g.wanted.Store(&next)
	wait.Wake(g.retag)
}

// keepTagged announces changed tags. Only keepTagged calls Serf's SetTags, which blocks for up to
// five seconds until the change has been sent.
func (g *Gossip) keepTagged(ctx context.Context) {
	for waitFor(ctx, g, g.retag) {
		s := g.serf()
		want := *g.wanted.Load()
		if want == s.announced {
			continue
		}
		tags, err := encodeTags(g.role, want)
		if err != nil {
			g.log.Error("cannot encode the new gossip tags; this node keeps the old ones", "err", err)
			continue
		}
		// An error means that the change was not sent in time. It is in effect all the same, and
		// spreads with the next exchange.
		if err := s.SetTags(tags); err != nil {
			g.log.Warn("the new gossip tags spread slowly", "err", err)
		}
		s.announced = want
		wait.Wake(g.dirty)
	}
}
