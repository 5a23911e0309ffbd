package machine

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// The limits of all Kafka groups together. One principal gets 80% of each. They decide verdicts, so they are part of the format.
const (
	MaxGroups          = 20_000
	MaxGroupStateBytes = 64 << 20 // with the metadata of their cursors
)

// groupRowBytes is what a group counts beside its members. It is fixed, so that a new generation fits at the limit.
const groupRowBytes = 256

// Group is the state of a Kafka group, without its members and its cursors.
type Group struct {
	Name string // from record.GroupCursor
	entry.GroupHead
	Version uint64 // the index of the entry that has last changed its head or its members; 0: it has had only commits
	Creator uint64 // as in entry.Batch
	// ActiveAt is the latest time of its changes and commits, in unix ns. With 0 that is unknown, and the group cannot expire.
	ActiveAt int64

	MemberCount, MemberBytes int // they follow from the members, so no checkpoint has them
}

func (g *Group) usage() groupUsage {
	if g == nil {
		return groupUsage{}
	}
	return groupUsage{1, groupRowBytes + g.MemberBytes}
}

type memberKey struct{ group, id string }

type member struct {
	group string
	entry.Member
}

var groupSchema = &table.Schema[string, Group]{
	Key:     func(g *Group) string { return g.Name },
	Compare: strings.Compare,
	Fields: func(g *Group, c *row.Codec) {
		c.String(1, &g.Name)
		row.Message(c, 2, &g.GroupHead, (*entry.GroupHead).Fields)
		row.Int(c, 3, &g.Version)
		row.Int(c, 4, &g.Creator)
		row.Int(c, 5, &g.ActiveAt)
	},
}

var memberSchema = &table.Schema[memberKey, member]{
	Key: func(m *member) memberKey { return memberKey{m.group, m.ID} },
	Compare: func(a, b memberKey) int {
		return cmp.Or(strings.Compare(a.group, b.group), strings.Compare(a.id, b.id))
	},
	Fields: func(m *member, c *row.Codec) {
		c.String(1, &m.group)
		m.Fields(c)
	},
}

// groupUsage is what counts against MaxGroups and MaxGroupStateBytes.
type groupUsage struct{ groups, bytes int }

func (u groupUsage) plus(v groupUsage) groupUsage {
	return groupUsage{u.groups + v.groups, u.bytes + v.bytes}
}

func (u groupUsage) negated() groupUsage { return groupUsage{-u.groups, -u.bytes} }

// canTake reports whether u stays within a percentage of the limits. What does not grow always fits.
func (u groupUsage) canTake(more groupUsage, percent uint64) bool {
	return !exceeds(u.groups, more.groups, uint32(MaxGroups*percent/100)) && !exceeds(u.bytes, more.bytes, uint32(MaxGroupStateBytes*percent/100))
}

// groups is the state of Kafka's groups. It is empty before format 4.
type groups struct {
	byName  table.Table[string, Group]
	members table.Table[memberKey, member]
	total   groupUsage
	shares  map[uint64]groupUsage // by creator
}

func newGroups() *groups {
	return &groups{byName: table.New(groupSchema), members: table.New(memberSchema), shares: make(map[uint64]groupUsage)}
}

// groupSections returns the tables of groups, if the format has them.
func (s *topics) groupSections() []section {
	if s.Format < entry.FormatExtended {
		return nil
	}
	gs := s.groups
	return []section{
		{17, "groups", gs.byName, loader(gs.byName, gs.restoreGroup)},
		{18, "members", gs.members, loader(gs.members, gs.restoreMember)},
	}
}

func (gs *groups) restoreGroup(g *Group) error {
	if record.CheckCursor(g.Name) != nil || !g.IsValid() {
		return fmt.Errorf("group %.300q", g.Name)
	}
	gs.charge(g.Creator, g.usage())
	return nil
}

func (gs *groups) restoreMember(m *member) error {
	if gs.byName.Get(m.group) == nil || m.ID == "" {
		return fmt.Errorf("member of group %.300q", m.group)
	}
	g := gs.get(m.group, 0)
	g.count(&m.Member, 1)
	gs.put(g, new(Result))
	return nil
}

// count adds a member to the sums of g, or with the sign -1 takes it out.
func (g *Group) count(m *entry.Member, sign int) {
	g.MemberCount += sign
	g.MemberBytes += sign * m.Size()
}

func (gs *groups) charge(creator uint64, u groupUsage) {
	gs.total = gs.total.plus(u)
	gs.shares[creator] = gs.shares[creator].plus(u)
	if gs.shares[creator] == (groupUsage{}) {
		delete(gs.shares, creator)
	}
}

func (gs *groups) canCharge(creator uint64, u groupUsage) bool {
	return gs.total.canTake(u, 100) && (creator == 0 || gs.shares[creator].canTake(u, 80))
}

// get returns a copy of a group, or an empty group of the given creator.
func (gs *groups) get(name string, creator uint64) Group {
	if g := gs.byName.Get(name); g != nil {
		return *g
	}
	return Group{Name: name, Creator: creator}
}

// growth returns what put would charge.
func (gs *groups) growth(g *Group) groupUsage {
	return g.usage().plus(gs.byName.Get(g.Name).usage().negated())
}

// put stores a changed result of get.
func (gs *groups) put(g Group, result *Result) {
	gs.charge(g.Creator, gs.growth(&g))
	if gs.byName.Get(g.Name) == nil {
		gs.byName.Insert(g)
	} else {
		*gs.byName.Edit(g.Name) = g
	}
	result.touchGroup(g.Name)
}

// remove deletes a group without members, if it exists.
func (gs *groups) remove(name string, result *Result) {
	if g := gs.byName.Get(name); g != nil {
		gs.charge(g.Creator, g.usage().negated())
		gs.byName.Delete(name)
		result.touchGroup(name)
	}
}

func (r *Result) touchGroup(name string) {
	if r.TouchedGroups != nil {
		r.TouchedGroups[name] = struct{}{}
	}
}

func (gs *groups) membersOf(group string) iter.Seq[*member] {
	return gs.members.Range(memberKey{group: group}, memberKey{group: group + "\x00"})
}

// Group returns the group with that name, if it has a row.
func (m *Machine) Group(name string) (Group, bool) {
	if m.topics != nil {
		if g := m.topics.groups.byName.Get(name); g != nil {
			return *g, true
		}
	}
	return Group{}, false
}

// Groups yields all groups, sorted by name.
func (m *Machine) Groups(yield func(Group) bool) {
	if m.topics != nil {
		m.topics.groups.byName.All(func(g *Group) bool { return yield(*g) })
	}
}

// Members returns the members of a group, sorted by id.
func (m *Machine) Members(group string) []entry.Member {
	g, _ := m.Group(group)
	if g.MemberCount == 0 {
		return nil
	}
	members := make([]entry.Member, 0, g.MemberCount)
	for k := range m.topics.groups.membersOf(group) {
		members = append(members, k.Member)
	}
	return members
}

// changeGroup returns the verdict on a change of a group, and carries it out.
func (m *Machine) changeGroup(c *entry.GroupChange, result *Result) Verdict {
	gs := m.topics.groups
	g := gs.get(c.Name, c.Creator)
	switch {
	case c.Version != g.Version:
		// The coordinator has not seen the last change, which may be its own after an unknown outcome.
		return Stale
	case c.Generation < g.Generation:
		// The commits of an older generation would count again (KF6).
		return OldGeneration
	case c.Type != g.Type && g.MemberCount > 0:
		return GroupNotEmpty
	}
	changed, v := gs.changedMembers(c)
	if v != Accepted {
		return v
	}
	replaced := slices.Clone(c.Remove)
	for i := range changed {
		replaced = append(replaced, changed[i].ID)
		g.count(&changed[i], 1)
	}
	for _, id := range replaced {
		if old := gs.members.Get(memberKey{g.Name, id}); old != nil {
			g.count(&old.Member, -1)
		}
	}
	g.setHead(c.GroupHead, m.Applied)
	g.ActiveAt = max(g.ActiveAt, c.Time)
	if g.MemberCount > entry.MaxMembers || g.MemberBytes > entry.MaxGroupBytes || !gs.canCharge(g.Creator, gs.growth(&g)) {
		return GroupsFull
	}
	for _, id := range replaced {
		gs.members.Delete(memberKey{g.Name, id})
	}
	for _, k := range changed {
		gs.members.Insert(member{g.Name, k})
	}
	gs.put(g, result)
	return Accepted
}

// changedMembers returns the members that c puts or assigns to, as they would be afterwards.
func (gs *groups) changedMembers(c *entry.GroupChange) ([]entry.Member, Verdict) {
	changed := slices.Clone(c.Put)
	for _, a := range c.Assign {
		old := gs.members.Get(memberKey{c.Name, a.Member})
		if old == nil {
			return nil, UnknownMember
		}
		assigned := old.Member
		assigned.Assignment = a.Bytes
		assigned.Ownership = a.Ownership
		changed = append(changed, assigned)
	}
	return changed, Accepted
}

// setHead follows a change of the members by the entry at index.
func (g *Group) setHead(h entry.GroupHead, index uint64) {
	g.GroupHead = h
	g.Version = index
	if g.MemberCount == 0 {
		g.State = entry.GroupEmpty
		g.Leader = ""
	}
}

// renewGroups empties all groups of a rebuilt cluster. It may give the offsets that their members have read to other records,
// so their commits must not count.
func (m *Machine) renewGroups(result *Result) {
	if m.topics == nil {
		return
	}
	gs := m.topics.groups
	gs.members = table.New(memberSchema)
	for _, g := range slices.Collect(m.Groups) {
		g.MemberCount = 0
		g.MemberBytes = 0
		g.setHead(g.GroupHead, m.Applied)
		gs.put(g, result)
	}
	m.forgetGroupTimes(result)
}

// forgetGroupTimes follows a restore or a promotion. A group may have been active elsewhere until now, so by its time here it
// would expire early.
func (m *Machine) forgetGroupTimes(result *Result) {
	for _, g := range slices.Collect(m.Groups) {
		g.ActiveAt = 0
		m.topics.groups.put(g, result)
	}
}
