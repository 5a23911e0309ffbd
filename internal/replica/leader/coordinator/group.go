package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// MemberName identifies a member. Only a static member has an InstanceID.
type MemberName struct{ ID, InstanceID string }

// member is a member's row, with what only the leader knows about it.
type member struct {
	entry.Member
	expires     time.Time // the end of its session, unless it waits for a response
	silentSince time.Time // when its session was renewed, if it has made no call since
	joining     waiter[Joined]
	syncing     waiter[Synced]
	turn        uint64 // orders the members by their last join
	owesSync    bool   // it was told of the generation, and has not asked for its assignment

	revokeBy   time.Time // the end of its rebalance timeout, while it has partitions to give up
	reader     Reader    // of its last heartbeat; nil: this leader has had none
	heardEpoch uint32    // of its last heartbeat
}

// phase is the part of a group that is not about one member.
type phase struct {
	entry.GroupHead
	deadline time.Time // for the joins while the group prepares, and then for the syncs; zero: none

	targetsFor catalog.TopicsVersion // the topics with which the targets were last computed; zero: compute them again
	changedAt  time.Time             // when this leader last began an epoch
}

// group is a group's state during a step. Its methods do no I/O. The runner ends each step with keep or undo.
type group struct {
	phase
	members   draftMap[member]
	invited   draftMap[time.Time] // the ids sent with MEMBER_ID_REQUIRED, and until when they can join
	canInvite func() bool
	due       time.Time // no timeout ends earlier; zero: there is none
	turns     uint64

	// These describe the current step.
	before    phase
	responses []func()
	beats     []acceptedBeat
	creator   uint64 // of the first member of an empty group
	cause     string // of the rebalance that the step begins
}

// respond sends a response if the step is kept (G1).
func respond[T any](g *group, w waiter[T], value T) {
	g.responses = append(g.responses, func() { w.send(value, nil) })
}

// refuse is respond for an error. w may be nil.
func refuse[T any](g *group, w waiter[T], err error) {
	if w != nil {
		g.responses = append(g.responses, func() { w.fail(err) })
	}
}

// load replaces the group by its row.
func (g *group) load(row catalog.KafkaGroup) {
	g.phase = phase{GroupHead: row.GroupHead}
	g.members = draftMap[member]{}
	for _, m := range row.Members {
		// Only the leader's sync holds the others up. An absent static member was never told of the generation.
		g.members.set(m.ID, member{Member: m, owesSync: g.State == entry.GroupCompleting && m.ID == g.Leader})
	}
	g.renew()
}

// change returns what the step has changed of the stored state.
func (g *group) change() (c entry.GroupChange, hasChanges bool) {
	c = entry.GroupChange{GroupHead: g.GroupHead, Creator: g.creator}
	for _, id := range slices.Sorted(maps.Keys(g.members.before)) {
		switch old, m := g.members.before[id], g.members.rows[id]; {
		case m == nil && old == nil:
		case m == nil:
			c.Remove = append(c.Remove, id)
		case old == nil || !m.hasSettingsOf(&old.Member):
			c.Put = append(c.Put, m.Member)
		case m.Assignment != old.Assignment || !m.HasOwnership(&old.Ownership):
			c.Assign = append(c.Assign, entry.Assignment{Member: id, Bytes: m.Assignment, Ownership: m.Ownership})
		}
	}
	return c, g.GroupHead != g.before.GroupHead || len(c.Remove)+len(c.Put)+len(c.Assign) > 0
}

// hasSettingsOf compares what a join sets.
func (m *member) hasSettingsOf(other *entry.Member) bool {
	isSameClient := m.InstanceID == other.InstanceID && m.ClientID == other.ClientID && m.ClientHost == other.ClientHost
	hasSameTimeouts := m.SessionTimeout == other.SessionTimeout && m.RebalanceTimeout == other.RebalanceTimeout
	wantsSame := slices.Equal(m.Protocols, other.Protocols) && m.Subscription == other.Subscription && m.Rack == other.Rack
	return isSameClient && hasSameTimeouts && wantsSame
}

func (g *group) keep() {
	// A session starts with the response, however long the step has taken. A member sends nothing while it waits.
	for id := range g.members.before {
		m := g.members.rows[id]
		if m == nil {
			continue
		}
		if m.expires.IsZero() {
			m.expires = g.after(m.SessionTimeout)
		}
		if len(m.Revoking) > 0 && m.revokeBy.IsZero() {
			m.revokeBy = g.after(max(m.RebalanceTimeout, minRebalance))
		}
	}
	for _, send := range g.responses {
		send()
	}
	g.members.keep()
	g.invited.keep()
	g.before = g.phase
	g.responses = nil
	g.beats = nil
	g.cause = ""
}

func (g *group) undo() {
	g.members.undo()
	g.invited.undo()
	g.phase = g.before
	g.responses = nil
	g.beats = nil
	g.cause = ""
}

var (
	errUnknownMember = kafkaerr.New(kerr.UnknownMemberID, "the group has no such member: it has left, or its session or rebalance timeout has passed")
	errFenced        = kafkaerr.New(kerr.FencedInstanceID, "another member has taken the instance id; give each consumer its own group.instance.id")
	errRebalancing   = kafkaerr.New(kerr.RebalanceInProgress, "the group rebalances; join it again")
)

// find returns the member that a call names.
func (g *group) find(name MemberName) (*member, error) {
	m := g.members.rows[name.ID]
	switch {
	case m != nil && (name.InstanceID == "" || name.InstanceID == m.InstanceID):
		return m, nil
	case g.instance(name.InstanceID) != nil:
		return nil, errFenced
	}
	return nil, errUnknownMember
}

// checkCurrent refuses a call unless it comes from a classic member that knows the current generation.
func (g *group) checkCurrent(name MemberName, generation int32) error {
	if g.Type != entry.ClassicGroup {
		return errUnknownMember
	}
	if _, err := g.find(name); err != nil {
		return err
	}
	if generation != int32(g.Generation) {
		return kafkaerr.New(kerr.IllegalGeneration, "the group is in generation %d, not %d; join it again", g.Generation, generation)
	}
	return nil
}

// instance returns the static member with the instance id, or nil.
func (g *group) instance(id string) *member {
	if id == "" {
		return nil
	}
	for _, m := range g.members.rows {
		if m.InstanceID == id {
			return m
		}
	}
	return nil
}

// remove removes a member, and ends its waiting calls with err.
func (g *group) remove(m *member, err error) {
	refuse(g, m.joining, err)
	refuse(g, m.syncing, err)
	g.members.remove(m.ID)
}
