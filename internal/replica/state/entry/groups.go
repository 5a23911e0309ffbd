package entry

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The control entries about a Kafka group. They name it as record.GroupCursor does, and need format 4.
//
//	change    type 19 | the message of GroupChange.fields
//	deletion  type 20 | the message of GroupDeletion.fields
const (
	controlGroup         = 19
	controlGroupDeletion = 20
)

// The limits of one group. They decide verdicts, so they are part of the format.
const (
	MaxMembers    = 1000
	MaxGroupBytes = 3<<20 + 512<<10 // the sum of Member.Size; a request and a checkpoint's row have up to 4 MiB
)

const (
	// memberBytes and protocolBytes are what a member and a protocol count beside their texts.
	memberBytes   = 64
	protocolBytes = 32
	// maxHeadBytes bounds the texts of a GroupHead.
	maxHeadBytes = 1024
	// maxGroupChangeBytes leaves space for the removed ids beside a full group.
	maxGroupChangeBytes = MaxGroupBytes + 512<<10
)

// GroupType is the protocol by which a group's members get their assignments.
type GroupType uint8

// The types of groups.
const (
	ClassicGroup  GroupType = iota // its members join and sync, and one of them assigns
	ConsumerGroup                  // its members only send heartbeats, and the coordinator assigns (KIP-848)
)

// String returns the name that Kafka has for the type.
func (t GroupType) String() string { return [...]string{"classic", "consumer"}[t] }

// GroupState is how far a group's rebalance has got.
type GroupState uint8

// The states of a group.
const (
	GroupEmpty      GroupState = iota
	GroupPreparing             // its members must join again
	GroupCompleting            // they await their assignments
	GroupStable
	GroupAssigning   // a ConsumerGroup has no targets for its generation yet
	GroupReconciling // a member of a ConsumerGroup has not reached its target
)

// String returns the name that Kafka has for the state.
func (s GroupState) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Assigning", "Reconciling"}[s]
}

// GroupHead is what a group's coordinator stores beside the members. In a ConsumerGroup, Protocol is the assignor, and
// Generation is what Kafka calls the group's epoch.
type GroupHead struct {
	Type                   GroupType
	State                  GroupState
	ProtocolType, Protocol string
	Generation             uint32
	Leader                 string // a member's id
}

// Fields is the stored form of the head.
func (h *GroupHead) Fields(c *row.Codec) {
	row.Int(c, 1, &h.Type)
	row.Int(c, 2, &h.State)
	c.String(3, &h.ProtocolType)
	c.String(4, &h.Protocol)
	row.Int(c, 5, &h.Generation)
	c.String(6, &h.Leader)
}

// IsValid reports whether a group can have the head.
func (h *GroupHead) IsValid() bool {
	isKnown := h.Type <= ConsumerGroup && h.State <= GroupReconciling
	textBytes := len(h.ProtocolType) + len(h.Protocol) + len(h.Leader)
	return isKnown && textBytes <= maxHeadBytes && h.Generation <= math.MaxInt32
}

// Protocol is a way to assign that a member supports, with its opaque subscription.
type Protocol struct{ Name, Metadata string }

// Member is a member of a group.
type Member struct {
	ID                               string
	InstanceID                       string // "": it is not static
	ClientID, ClientHost             string
	SessionTimeout, RebalanceTimeout time.Duration
	Protocols                        []Protocol // immutable; the preferred one comes first
	Assignment                       string

	// In a ConsumerGroup, these replace Protocols and Assignment.
	Rack         string
	Subscription Subscription
	Ownership
}

// Fields is the stored form of a member. The number 1 belongs to the row that embeds it.
func (m *Member) Fields(c *row.Codec) {
	c.String(2, &m.ID)
	c.String(3, &m.InstanceID)
	c.String(4, &m.ClientID)
	c.String(5, &m.ClientHost)
	row.Int(c, 6, &m.SessionTimeout)
	row.Int(c, 7, &m.RebalanceTimeout)
	row.List(c, 8, &m.Protocols, maxGroupChangeBytes/protocolBytes, func(p *Protocol, c *row.Codec) {
		c.String(1, &p.Name)
		c.String(2, &p.Metadata)
	})
	c.String(9, &m.Assignment)
	c.String(10, &m.Rack)
	row.Message(c, 11, &m.Subscription, (*Subscription).fields)
	m.ownershipFields(c)
}

// Size returns what the member counts against the limits. It is at least its size in an entry.
func (m *Member) Size() int {
	size := memberBytes + len(m.ID) + len(m.InstanceID) + len(m.ClientID) + len(m.ClientHost) + len(m.Assignment)
	for _, p := range m.Protocols {
		size += protocolBytes + len(p.Name) + len(p.Metadata)
	}
	return size + len(m.Rack) + m.Subscription.size() + m.ownershipSize()
}

// Assignment replaces the Assignment and the Ownership of the member with an id.
type Assignment struct {
	Member, Bytes string
	Ownership
}

// GroupChange creates a group or replaces its head, and changes the members that it names. It names each at most once.
type GroupChange struct {
	Name    string
	Version uint64 // the one that the group must have; a missing group has 0
	GroupHead
	Remove  []string // ids, which need not exist
	Put     []Member // added, or replaced as a whole
	Assign  []Assignment
	Creator uint64 // as in Batch
	Time    int64  // the leader's clock, unix ns
}

func (g *GroupChange) fields(c *row.Codec) {
	c.String(1, &g.Name)
	row.Int(c, 2, &g.Version)
	row.Message(c, 3, &g.GroupHead, (*GroupHead).Fields)
	row.List(c, 4, &g.Remove, MaxMembers, textFields)
	row.List(c, 5, &g.Put, MaxMembers, (*Member).Fields)
	row.List(c, 6, &g.Assign, MaxMembers, func(a *Assignment, c *row.Codec) {
		c.String(1, &a.Member)
		c.String(2, &a.Bytes)
		a.ownershipFields(c)
	})
	row.Int(c, 7, &g.Creator)
	row.Int(c, 8, &g.Time)
}

func textFields(text *string, c *row.Codec) { c.String(1, text) }

func (g *GroupChange) String() string {
	return fmt.Sprintf("group %q is %s in generation %d: remove %d members, put %d, assign to %d",
		g.Name, g.State, g.Generation, len(g.Remove), len(g.Put), len(g.Assign))
}

// IsTooLarge reports whether no entry can hold the change.
func (g *GroupChange) IsTooLarge() bool {
	size := 0
	for _, id := range g.Remove {
		size += len(id)
	}
	for i := range g.Put {
		size += g.Put[i].Size()
	}
	for _, a := range g.Assign {
		size += len(a.Member) + len(a.Bytes) + a.ownershipSize()
	}
	return size > maxGroupChangeBytes || max(len(g.Remove), len(g.Put), len(g.Assign)) > MaxMembers
}

// Check returns a *record.InvalidError unless nodes can apply the change.
func (g *GroupChange) Check() error {
	ids := slices.Clone(g.Remove)
	for i := range g.Put {
		ids = append(ids, g.Put[i].ID)
	}
	for _, a := range g.Assign {
		ids = append(ids, a.Member)
	}
	slices.Sort(ids)
	switch {
	case !g.IsValid() || g.IsTooLarge():
		return &record.InvalidError{Field: "group", Why: "the change is malformed or too large"}
	case slices.Contains(ids, "") || len(slices.Compact(ids)) < len(ids):
		// The machine would count a repeated member twice.
		return &record.InvalidError{Field: "group", Why: "a member's id is empty or repeated"}
	}
	return record.CheckCursor(g.Name)
}

// ChangeGroup returns the control entry of a change that Check accepts.
func ChangeGroup(g GroupChange) []byte {
	return row.Append([]byte{kindControl, controlGroup}, &g, (*GroupChange).fields)
}

func decodeGroup(body []byte) (Control, error) {
	g := new(GroupChange)
	if row.Read(body, g, (*GroupChange).fields) != nil || g.Check() != nil {
		return Control{}, fmt.Errorf("%w: change of a group", ErrMalformed)
	}
	return Control{Group: g}, nil
}

// AnyIdleTime is a GroupDeletion.IdleBefore that every group with a known time of activity meets. Leaders up to v0.5.0
// gave it to a client's deletion, since format 4 spares a cursor that a native call has moved only in an expiry.
const AnyIdleTime = math.MaxInt64

// GroupDeletion deletes some of a group's cursors, and perhaps the group.
type GroupDeletion struct {
	Name      string
	Version   uint64   // as in GroupChange
	Topics    []string // of the cursors
	WithGroup bool     // the group goes too, and must have no members
	// IdleBefore makes it an expiry, unless it is 0. The group must have had neither members nor commits since that time, in
	// unix ns. Only the cursors with Committed.CanExpire go.
	IdleBefore int64
}

func (d *GroupDeletion) fields(c *row.Codec) {
	c.String(1, &d.Name)
	row.Int(c, 2, &d.Version)
	row.List(c, 3, &d.Topics, record.MaxCommitOffsets, textFields)
	c.Bool(4, &d.WithGroup)
	row.Int(c, 5, &d.IdleBefore)
}

func (d *GroupDeletion) String() string {
	verb := "delete"
	if d.IdleBefore != 0 && d.IdleBefore != AnyIdleTime {
		verb = "expire"
	}
	if d.WithGroup {
		return fmt.Sprintf("%s group %q with %d cursors", verb, d.Name, len(d.Topics))
	}
	return fmt.Sprintf("%s %d cursors of group %q", verb, len(d.Topics), d.Name)
}

// Entries yields the control entries of the deletion. The group goes with the last, so that all have the same conditions.
func (d GroupDeletion) Entries(yield func(data []byte) bool) {
	for rest := d.Topics; ; {
		part := d
		part.Topics = rest[:min(len(rest), record.MaxCommitOffsets)]
		rest = rest[len(part.Topics):]
		part.WithGroup = d.WithGroup && len(rest) == 0
		if !yield(row.Append([]byte{kindControl, controlGroupDeletion}, &part, (*GroupDeletion).fields)) || len(rest) == 0 {
			return
		}
	}
}

func decodeGroupDeletion(body []byte) (Control, error) {
	d := new(GroupDeletion)
	if row.Read(body, d, (*GroupDeletion).fields) != nil {
		return Control{}, fmt.Errorf("%w: deletion of a group", ErrMalformed)
	}
	return Control{GroupDeletion: d}, nil
}
