package coordinator

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// The epochs with a special meaning in a Beat.
const (
	JoinEpoch  = 0
	LeaveEpoch = -1
	AwayEpoch  = -2 // a static member leaves for a restart
)

const (
	// consumerSession is Kafka's default. In this protocol, clients cannot choose.
	consumerSession = 45 * time.Second
	// beatItemBytes is the memory of a partition in a Beat, and of a name beside its text.
	beatItemBytes = 16
)

// Reader is the principal of a member.
type Reader interface {
	Principal() string
	// Readable returns a test of the permission to read a topic, by the current rules.
	Readable() func(topic string) bool
	// IsStale reports whether the rules have changed since the member's call.
	IsStale() bool
}

// Beat is the heartbeat of a member of an entry.ConsumerGroup, which makes no other call.
type Beat struct {
	MemberName
	Epoch                int32
	ClientID, ClientHost string
	Creator              uint64 // as in Join
	Reader               Reader
	IsRepeated           bool // an earlier attempt may have taken effect, and the client does not know that

	// These are nil if they have not changed.
	RebalanceTimeout        *time.Duration
	Topics                  *[]string // valid names
	Pattern, Assignor, Rack *string
	Owned                   *entry.Partitions
}

// Assigned is the response to a Beat.
type Assigned struct {
	Epoch      int32
	Partitions entry.Partitions
	Interval   time.Duration // until the next Beat
}

// acceptedBeat awaits the end of its step.
type acceptedBeat struct {
	*Beat
	caller waiter[Assigned]
}

// Beat adds, keeps or removes a member, and returns the partitions that it may read. It waits for no other member.
func (c *Coordinator) Beat(ctx context.Context, name string, b Beat) (Assigned, error) {
	if err := b.check(); err != nil {
		return Assigned{}, err
	}
	size := b.size()
	if size > requestOverhead { // other groups' joins must not cost a member its session
		release, err := c.requests.take(b.Creator, size)
		if err != nil {
			return Assigned{}, err
		}
		defer release()
	}
	return ask(ctx, c, name, size, func(g *group, w waiter[Assigned]) error { return g.beat(&b, w) })
}

func valueOr[T any](given *T, fallback T) T {
	if given == nil {
		return fallback
	}
	return *given
}

func (b *Beat) size() int {
	size := len(valueOr(b.Pattern, "")) + beatItemBytes*len(valueOr(b.Owned, nil))
	for _, name := range valueOr(b.Topics, nil) {
		size += beatItemBytes + len(name)
	}
	return size
}

// check refuses a heartbeat that no group could accept.
func (b *Beat) check() error {
	longest := max(len(b.ID), len(b.InstanceID), len(b.ClientID), len(b.ClientHost), len(valueOr(b.Rack, "")))
	hasSubscription := b.Topics != nil || b.Pattern != nil
	ownsNothing := b.Owned != nil && len(*b.Owned) == 0
	canJoin := b.RebalanceTimeout != nil && hasSubscription && ownsNothing
	switch {
	case b.ID == "":
		return kafkaerr.New(kerr.InvalidRequest, "the heartbeat needs a member id")
	case longest > maxNameBytes:
		return kafkaerr.New(kerr.InvalidRequest, "the name of the member, the instance, the client or the rack has %d bytes, and the limit is %d", longest, maxNameBytes)
	case b.Epoch < AwayEpoch:
		return kafkaerr.New(kerr.InvalidRequest, "the epoch is %d, and must be at least -2", b.Epoch)
	case b.Epoch == JoinEpoch && !canJoin:
		return kafkaerr.New(kerr.InvalidRequest, "a first heartbeat needs a rebalance timeout, topics or a pattern, and an empty list of partitions")
	case b.Assignor != nil && assignors[*b.Assignor] == nil:
		return kafkaerr.New(kerr.UnsupportedAssignor, "group.remote.assignor is %.100q, and must be %s or %s", *b.Assignor, uniformAssignor, rangeAssignor)
	case valueOr(b.Pattern, "") != "":
		_, err := compilePattern(*b.Pattern)
		return err
	}
	return nil
}

// update returns m with the settings that the heartbeat changes.
func (b *Beat) update(m entry.Member) entry.Member {
	if b.Epoch == JoinEpoch {
		// Only a join stores the host. Behind a gateway it can differ for each connection.
		m = entry.Member{
			ID: b.ID, InstanceID: b.InstanceID, ClientID: b.ClientID, ClientHost: b.ClientHost,
			SessionTimeout: consumerSession, Ownership: m.Ownership,
		}
		m.IsAway = false
	}
	m.RebalanceTimeout = valueOr(b.RebalanceTimeout, m.RebalanceTimeout)
	m.Rack = valueOr(b.Rack, m.Rack)
	m.Subscription.Pattern = valueOr(b.Pattern, m.Subscription.Pattern)
	m.Subscription.Assignor = valueOr(b.Assignor, m.Subscription.Assignor)
	if b.Topics != nil {
		m.Subscription.SetNames(*b.Topics)
	}
	return m
}

func (g *group) beat(b *Beat, w waiter[Assigned]) error {
	if len(g.members.rows) > 0 && g.Type != entry.ConsumerGroup {
		return kafkaerr.New(kerr.GroupIDNotFound, "the group's members have group.protocol=classic; use that too, or stop them all first")
	}
	if b.Epoch < JoinEpoch {
		return g.depart(b, w)
	}
	find := g.findCurrent
	if b.Epoch == JoinEpoch {
		find = g.findReplaced
	}
	old, err := find(b)
	if err != nil {
		return err
	}
	if err := g.subscribe(old, b); err != nil {
		return err
	}
	g.beats = append(g.beats, acceptedBeat{b, w})
	return nil
}

// findReplaced returns the member whose place a joining one takes, or nil.
func (g *group) findReplaced(b *Beat) (*member, error) {
	known := g.members.rows[b.ID]
	static := g.instance(b.InstanceID)
	switch {
	case known != nil && known.InstanceID != b.InstanceID:
		return nil, kafkaerr.New(kerr.InvalidRequest, "the member has the instance id %q; leave the group before you change it", known.InstanceID)
	case known == nil && static != nil && !static.IsAway:
		return nil, kafkaerr.New(kerr.UnreleasedInstanceID,
			"member %q has the instance id %q; give each consumer its own group.instance.id, or after a crash wait for %s", static.ID, b.InstanceID, consumerSession)
	}
	return cmp.Or(known, static), nil
}

// findCurrent returns the member of a heartbeat, if that has its epoch, or has only lost a response.
func (g *group) findCurrent(b *Beat) (*member, error) {
	m, err := g.find(b.MemberName)
	if err != nil {
		return nil, err
	}
	epoch := uint32(b.Epoch)
	// An overtaken heartbeat would report partitions as free that the member has got since (G7).
	isOvertaken := epoch < m.heardEpoch
	hasLostResponse := epoch == m.PreviousEpoch && !isOvertaken && len(valueOr(b.Owned, nil).Without(m.Held())) == 0
	if m.IsAway || epoch != m.Epoch && !hasLostResponse {
		return nil, kafkaerr.New(kerr.FencedMemberEpoch, "the member is not in epoch %d; give up all partitions, and join again", b.Epoch)
	}
	return m, nil
}

// subscribe stores the settings of a heartbeat, and extends the session. old is nil for a new member.
func (g *group) subscribe(old *member, b *Beat) error {
	m := valueOr(old, member{})
	m.Member = b.update(m.Member)
	if b.Epoch == JoinEpoch || !m.hasSettingsOf(&old.Member) {
		if err := cmp.Or(g.checkFits(m.Member, old), g.checkPatterns(m.Subscription.Pattern, old)); err != nil {
			return err
		}
	}
	if len(g.members.rows) == 0 {
		g.phase = phase{GroupHead: entry.GroupHead{Type: entry.ConsumerGroup, ProtocolType: "consumer", Generation: g.Generation}}
		g.creator = b.Creator
	}
	hasSamePermissions := m.reader != nil && !m.reader.IsStale() && m.reader.Principal() == b.Reader.Principal()
	if m.Subscription.Pattern != "" && !hasSamePermissions {
		g.doubtTargets()
	}
	m.reader = b.Reader
	m.heardEpoch = uint32(b.Epoch)
	m.expires = time.Time{}
	if old != nil {
		g.members.remove(old.ID) // a restarted static member has a new id
	}
	g.members.set(m.ID, m)
	switch {
	case old == nil:
		g.beginEpoch(memberCause(m.ID, "has joined"))
	case m.Subscription != old.Subscription:
		g.beginEpoch(memberCause(m.ID, "has changed its subscription"))
	}
	return nil
}

// depart serves the last heartbeat of a member, which has stopped reading.
func (g *group) depart(b *Beat, w waiter[Assigned]) error {
	m, err := g.find(b.MemberName)
	switch {
	case err != nil && b.IsRepeated: // the first attempt has removed it
	case err != nil:
		return err
	case b.Epoch == LeaveEpoch:
		g.dismiss(m, "has left")
	case m.InstanceID == "": // the stored one counts, since franz-go sends none here
		return kafkaerr.New(kerr.InvalidRequest, "only a member with an instance id can leave with the epoch -2; use -1")
	default:
		m = g.touch(m.ID)
		m.Ownership = entry.Ownership{Epoch: m.Epoch, IsAway: true, Target: m.Target}
		m.revokeBy = time.Time{}
		if g.State == entry.GroupStable {
			g.State = entry.GroupReconciling
		}
	}
	respond(g, w, Assigned{Epoch: b.Epoch})
	return nil
}
