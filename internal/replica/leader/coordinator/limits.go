package coordinator

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

const (
	minSession = 6 * time.Second
	maxSession = 30 * time.Minute
	// minRebalance keeps a timeout of zero from expelling members before they can respond, or from firing in a loop.
	minRebalance = time.Second

	maxProtocols = 32  // of one member. Selecting one takes the square of this for each member
	maxNameBytes = 255 // of each of a member's ids and names
	maxInvited   = 20_000

	// maxRequestBytes bounds the joins, syncs and subscriptions in flight. It exceeds the stored state, so that all groups can rebalance at once.
	maxRequestBytes    = 2 * machine.MaxGroupStateBytes
	requestOverhead    = 2 << 10
	assignmentOverhead = 128
)

var (
	errGroupsFull = kafkaerr.New(kerr.GroupMaxSizeReached,
		"a cluster has at most %d groups with %d MiB in all, and one principal at most 80%% of that; delete unused groups",
		machine.MaxGroups, machine.MaxGroupStateBytes>>20)
	errBusy = kafkaerr.New(kerr.NotCoordinator,
		"waiting joins and syncs may take %d MiB, and those of one principal 80%% of that; retry", maxRequestBytes>>20)
)

// check refuses a join that no group could accept.
func (j *Join) check() error {
	longest := max(len(j.InstanceID), len(j.ProtocolType), len(j.ClientID), len(j.ClientHost))
	for _, p := range j.Protocols {
		longest = max(longest, len(p.Name))
	}
	switch {
	case j.SessionTimeout < minSession || j.SessionTimeout > maxSession:
		return kafkaerr.New(kerr.InvalidSessionTimeout, "session.timeout.ms is %d, and must be from %d to %d",
			j.SessionTimeout.Milliseconds(), minSession.Milliseconds(), maxSession.Milliseconds())
	case j.ID == "" || len(j.ID) > maxNameBytes:
		return errUnknownMember
	case len(j.Protocols) > maxProtocols:
		return kafkaerr.New(kerr.InvalidRequest, "the member has %d protocols, and the limit is %d", len(j.Protocols), maxProtocols)
	case longest > maxNameBytes:
		return kafkaerr.New(kerr.InvalidRequest, "the name of the instance, the client, a protocol or its type has %d bytes, and the limit is %d", longest, maxNameBytes)
	}
	return checkGroupBytes(j.Size())
}

// checkFits refuses a member for which the group has no space. replaced is the member whose place it takes, or nil.
func (g *group) checkFits(m entry.Member, replaced *member) error {
	if replaced == nil && len(g.members.rows) >= entry.MaxMembers {
		return kafkaerr.New(kerr.GroupMaxSizeReached, "the group has %d members, which is the limit; split it", entry.MaxMembers)
	}
	size := g.size() + m.Size()
	if replaced != nil {
		size -= replaced.Size()
	}
	return checkGroupBytes(size)
}

func (g *group) size() (bytes int) {
	for _, m := range g.members.rows {
		bytes += m.Size()
	}
	return bytes
}

func checkGroupBytes(size int) error {
	if size > entry.MaxGroupBytes {
		return kafkaerr.New(kerr.GroupMaxSizeReached,
			"the group's subscriptions and assignments would take %d bytes, and the limit is %d; split the group, or use fewer topics or assignment strategies",
			size, entry.MaxGroupBytes)
	}
	return nil
}

// canInvite reports whether there is memory for another invitation. If not, new members join at once, as older clients do.
func (t *tenure) canInvite() bool { return t.invited.Load() < maxInvited }

// budget counts the bytes of the joins, syncs and subscriptions in flight.
type budget struct {
	mu        sync.Mutex
	used      int
	byCreator map[uint64]int
}

func (b *budget) take(creator uint64, size int) (release func(), err error) {
	size += requestOverhead
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+size > maxRequestBytes || b.byCreator[creator]+size > maxRequestBytes/5*4 {
		return nil, errBusy
	}
	b.add(creator, size)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.add(creator, -size)
	}, nil
}

func (b *budget) add(creator uint64, size int) {
	if b.byCreator == nil {
		b.byCreator = map[uint64]int{}
	}
	b.used += size
	b.byCreator[creator] += size
	if b.byCreator[creator] == 0 {
		delete(b.byCreator, creator)
	}
}
