package machine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// grouping has the topics a and b, with five records each. Its entries are for the group g.
type grouping struct{ *testMachine }

var groupCursor = record.Consumer{Topic: "a", Name: "g"}

func newGrouping(t testing.TB) grouping {
	d := grouping{newWithTopics(t, highLimits)}
	d.apply(entry.SetFormat(entry.FormatExtended, entry.Limits{Max: 2000, Cursors: 2000, Share: entry.Counts{Cursors: 1}}))
	for range 5 {
		d.write(0, partFor("a"), partFor("b"))
	}
	return d
}

func (d grouping) group() Group { return d.topics.groups.get("g", 0) }

// is checks the verdict on an entry. It also checks that a refusal changes no row, and that a checkpoint gives the same state.
func (d grouping) is(want Verdict, data []byte) {
	d.t.Helper()
	require.Equal(d.t, want.String(), d.verdict(data).String())
}

func (d grouping) verdict(data []byte) Verdict {
	before := d.mixTables(0)
	result := d.apply(data)
	v := result.Change
	for _, o := range result.Outcomes {
		if o.Parts != nil {
			v = o.Parts[0].Verdict
		} else {
			v = slices.Min(o.Marks)
		}
	}
	if v != Accepted {
		require.Equal(d.t, before, d.mixTables(0))
	}
	was := *d.topics.groups
	g := d.group()
	d.restart()
	require.Equal(d.t, []any{was.total, was.shares, g}, []any{d.topics.groups.total, d.topics.groups.shares, d.group()})
	return v
}

func (d grouping) change(state entry.GroupState, generation uint32, c entry.GroupChange) []byte {
	c.Name = "g"
	c.Version = d.group().Version
	c.GroupHead = entry.GroupHead{State: state, Generation: generation, ProtocolType: "consumer"}
	c.Time = int64(d.now)
	return entry.ChangeGroup(c)
}

func joining(members ...entry.Member) entry.GroupChange { return entry.GroupChange{Put: members} }

func leaving(ids ...string) entry.GroupChange { return entry.GroupChange{Remove: ids} }

func (d grouping) commitAs(c entry.GroupCommit, offsets ...entry.GroupOffset) []byte {
	c.Group = "g"
	c.Time = int64(d.now)
	c.Offsets = offsets
	return entry.AppendGroupCommit(entry.BeginData(nil, 1), &c)
}

func (d grouping) commit(offsets ...entry.GroupOffset) []byte {
	return d.commitAs(entry.GroupCommit{Generation: -1}, offsets...)
}

func (d grouping) commitBy(member string, generation, offset int64) []byte {
	return d.commitAs(entry.GroupCommit{Generation: generation, Member: member}, offsetInA(offset))
}

func offsetInA(offset int64) entry.GroupOffset { return entry.GroupOffset{Topic: "a", Offset: offset} }

func (d grouping) deletion(idleBefore int64) []byte {
	return slices.Collect(entry.GroupDeletion{Name: "g", Version: d.group().Version, Topics: []string{"a", "b"}, WithGroup: true, IdleBefore: idleBefore}.Entries)[0]
}

func nativeChange(op entry.ConsumerOp, next record.Offset) []byte {
	return entry.ChangeConsumer(entry.ConsumerChange{Op: op, Progress: entry.Progress{Consumer: groupCursor, Next: next}})
}

func (d grouping) nativeMark(offset record.Offset) record.Mark {
	return record.Mark{Consumer: groupCursor, Epoch: d.Consumer(groupCursor).Epoch, Offset: offset}
}

func (d grouping) nativeCommit(offset record.Offset) []byte {
	return entry.AppendMarks(entry.BeginData(nil, 1), d.nativeMark(offset))
}

func TestAChangeOfAGroupIsConditionalAndLeavesOtherMembers(t *testing.T) {
	d := newGrouping(t)
	x := entry.Member{
		ID: "x", InstanceID: "pod", ClientID: "\xff", ClientHost: "host", SessionTimeout: 1, RebalanceTimeout: 2,
		Protocols: []entry.Protocol{{Name: "range", Metadata: "a"}, {}},
	}
	first := d.change(entry.GroupCompleting, 2, joining(entry.Member{ID: "y"}, x))
	d.is(Accepted, first)
	d.is(Stale, first)
	d.is(OldGeneration, d.change(entry.GroupStable, 1, leaving()))
	d.is(UnknownMember, d.change(entry.GroupStable, 2, entry.GroupChange{Remove: []string{"y"}, Assign: []entry.Assignment{{Member: "z"}}}))
	d.is(Accepted, d.change(entry.GroupStable, 2, entry.GroupChange{Assign: []entry.Assignment{{Member: "x", Bytes: "all"}}}))
	x.Assignment = "all"
	require.Equal(t, []entry.Member{x, {ID: "y"}}, d.Members("g"))
	d.is(GroupNotEmpty, d.deletion(0))
	d.is(Accepted, d.change(entry.GroupPreparing, 2, leaving("x", "y", "z")))
	require.Equal(t, entry.GroupEmpty, d.group().State)
	d.is(Accepted, d.deletion(0))
	require.Zero(t, d.topics.groups.total)
}

// KF6
func TestOnlyTheCurrentMemberAndGenerationCommit(t *testing.T) {
	d := newGrouping(t)
	d.is(OldGeneration, d.commitBy("x", 1, 1))
	d.is(Accepted, d.change(entry.GroupCompleting, 1, joining(entry.Member{ID: "x", InstanceID: "pod"})))
	d.is(Rebalancing, d.commitBy("x", 1, 1))
	d.is(Accepted, d.change(entry.GroupPreparing, 1, leaving()))
	d.is(Accepted, d.commitBy("x", 1, 1))
	d.is(Accepted, d.change(entry.GroupStable, 2, leaving()))
	d.is(OldGeneration, d.commitBy("x", 1, 2))
	d.is(OldGeneration, d.commitBy("x", 3, 2))
	d.is(OldGeneration, d.commitBy("x", -1, 2))
	d.is(UnknownMember, d.commitBy("y", 2, 2))
	d.is(UnknownMember, d.commit(offsetInA(2)))
	d.is(InstanceFenced, d.commitAs(entry.GroupCommit{Generation: 2, Member: "y", InstanceID: "pod"}, offsetInA(2)))
	d.is(UnknownMember, d.commitAs(entry.GroupCommit{Generation: 2, Member: "x", InstanceID: "other"}, offsetInA(2)))
	d.is(Accepted, d.commitAs(entry.GroupCommit{Generation: 2, Member: "x", InstanceID: "pod"}, offsetInA(2)))

	d.is(Accepted, entry.ReplaceCluster("11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"))
	d.is(UnknownMember, d.commitBy("x", 2, 3))
	d.is(Stale, d.deletion(int64(d.now)+1))
}

func TestACommitBackIsARewind(t *testing.T) {
	d := newGrouping(t)
	setClean := func(clean record.Offset) { d.topics.byID.Edit(d.topics.ids["a"]).Keys.Clean = clean }
	setClean(1)
	d.is(Accepted, d.commit(offsetInA(2)))
	setClean(4)
	late := d.nativeCommit(5)
	d.is(Accepted, d.commit(offsetInA(3)))
	require.EqualValues(t, 1, d.Consumer(groupCursor).Clean)
	d.is(Accepted, d.commit(offsetInA(1)))
	rewound := d.Consumer(groupCursor)
	require.EqualValues(t, 4, rewound.Clean)
	d.is(Moved, late)
	d.is(Accepted, d.commit(offsetInA(1)))
	require.Equal(t, rewound, d.Consumer(groupCursor), "a repeated commit changes nothing")
}

func TestNativeCallsChangeACursorOnlyWhileItsGroupIsEmpty(t *testing.T) {
	d := newGrouping(t)
	d.is(Accepted, d.commit(entry.GroupOffset{Topic: "a", Offset: -5, Metadata: "m"}))
	d.is(Accepted, d.change(entry.GroupStable, 1, joining(entry.Member{ID: "x"})))
	output := partFor("b")
	output.Done = new(d.nativeMark(1))
	for _, data := range [][]byte{
		d.nativeCommit(1), partsEntry(entry.Batch{}, output), nativeChange(entry.Rewind, 1), nativeChange(entry.TakeOver, 0), nativeChange(entry.Remove, 0),
	} {
		d.is(GroupNotEmpty, data)
	}
	d.is(Accepted, d.change(entry.GroupEmpty, 2, leaving("x")))
	d.is(Accepted, d.nativeCommit(1))
	require.Equal(t, entry.Committed{IsCreator: true}, d.Consumer(groupCursor).Committed)

	seen := d.Consumer(groupCursor).Epoch
	d.is(Accepted, nativeChange(entry.TakeOver, 0))
	owners := d.nativeCommit(5)
	d.is(Fenced, d.commit(entry.GroupOffset{Topic: "a", Offset: 1, FreeEpoch: seen}))
	d.is(Accepted, d.commit(entry.GroupOffset{Topic: "a", Offset: 1, FreeEpoch: d.Consumer(groupCursor).Epoch}))
	d.is(Moved, owners)
}

func TestAnExpiryChecksItsConditionsAgain(t *testing.T) {
	d := newGrouping(t)
	d.is(Accepted, nativeChange(entry.Ensure, 0))
	d.is(Exists, d.commit(offsetInA(1)))
	d.is(Accepted, d.commit(entry.GroupOffset{Topic: "a", MayAdopt: true}, entry.GroupOffset{Topic: "b"}))
	planned := d.deletion(int64(d.now) + 1)
	d.now++
	d.is(Accepted, d.commit(entry.GroupOffset{Topic: "b"}))
	d.now = 1 // a later leader's clock is behind
	d.is(Accepted, d.commit(entry.GroupOffset{Topic: "b"}))
	d.is(Stale, planned)
	d.is(Accepted, d.deletion(d.group().ActiveAt+1))
	require.Equal(t, []*Consumer{d.Consumer(groupCursor)}, slices.Collect(d.Consumers()))
}

// The leader has listed both partitions, and a native commit in one overtakes its entry.
func TestADeletionSparesACursorThatHasBecomeNative(t *testing.T) {
	for format, want := range map[int]struct {
		verdict Verdict
		cursors int
	}{entry.FormatExtended: {Accepted, 1}, entry.Format5: {Stale, 2}} {
		d := newGrouping(t)
		if format == entry.Format5 {
			d.apply(entry.SetFormat(format, entry.Limits{Max: 2000, Cursors: 2000}))
		}
		require.Equal(t, Accepted, d.setAllRows("a", record.TopicConfig{Partitions: 2}))
		d.now++
		d.is(Accepted, d.commit(offsetInA(1), entry.GroupOffset{Topic: "a:1"}))
		planned := entry.GroupDeletion{Name: "g", Topics: []string{"a", "a:1"}, WithGroup: true, IdleBefore: entry.AnyIdleTime}
		d.is(Accepted, d.nativeCommit(2))
		d.is(want.verdict, slices.Collect(planned.Entries)[0])
		require.EqualValues(t, 2, d.Consumer(groupCursor).Next)
		require.Len(t, slices.Collect(d.Consumers()), want.cursors)
	}
}

func TestTheLimitsOfGroupsRefuseOnlyGrowth(t *testing.T) {
	d := newGrouping(t)
	var crowd []entry.Member
	for i := range entry.MaxMembers {
		crowd = append(crowd, entry.Member{ID: fmt.Sprint(i)})
	}
	d.is(Accepted, d.change(entry.GroupStable, 1, joining(crowd...)))
	d.is(GroupsFull, d.change(entry.GroupStable, 2, joining(entry.Member{ID: "x"})))
	large := entry.Member{ID: "0", Assignment: strings.Repeat("x", entry.MaxGroupBytes-1024)}
	d.is(GroupsFull, d.change(entry.GroupStable, 2, joining(large)))

	fill := func(creator uint64, members ...entry.Member) (n int) {
		for d.changeGroup(&entry.GroupChange{Name: fmt.Sprint(creator, "-", n), Creator: creator, Put: members}, new(Result)) == Accepted {
			n++
		}
		return n
	}
	require.Equal(t, []int{14, 4}, []int{fill(1, large), fill(2, large)})
	fill(3)
	byMember := entry.GroupCommit{Generation: 2, Member: "0", Creator: 9}
	require.Equal(t, Accepted, d.apply(d.change(entry.GroupStable, 2, leaving())).Change)
	got := d.apply(d.commitAs(byMember, entry.GroupOffset{Topic: "a", Metadata: strings.Repeat("m", 300)}, offsetInA(1), entry.GroupOffset{Topic: "b"}))
	require.Equal(t, []Verdict{StateFull, Accepted, CursorShareFull}, got.Outcomes[0].Marks)

	d = newGrouping(t)
	require.Equal(t, []int{16_000, 4000}, []int{fill(1), fill(2)})
	require.Equal(t, []Verdict{GroupsFull}, d.apply(d.commit(offsetInA(1))).Outcomes[0].Marks)
}

func TestGroupsNeedFormat4(t *testing.T) {
	d := newGrouping(t)
	restored := entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: groupCursor, Committed: entry.Committed{IsCreator: true}}}
	for _, data := range [][]byte{d.commit(offsetInA(1)), d.change(0, 0, leaving()), d.deletion(0), entry.ChangeConsumer(restored)} {
		old := newWithTopics(t, highLimits)
		old.apply(entry.SetFormat(entry.FormatTables, highLimits))
		_, err := old.Apply(9, 1, false, data, new(Result))
		require.ErrorContains(t, err, "has not switched to format 4")
		require.False(t, entry.HasRecords(data), "a low disk takes it")
	}
}

func (d grouping) randomEntry(rng *rand.Rand) []byte {
	id := fmt.Sprint(rng.IntN(2))
	text := strings.Repeat("x", rng.IntN(4))
	generation := d.group().Generation
	o := entry.GroupOffset{Topic: "a", Offset: rng.Int64N(9) - 2, Metadata: text, MayAdopt: rng.IntN(2) == 0}
	return [][]byte{
		d.change(entry.GroupStable, generation+1, joining(entry.Member{ID: id, Protocols: []entry.Protocol{{Metadata: text}}})),
		d.change(entry.GroupStable, generation, entry.GroupChange{Assign: []entry.Assignment{{Member: id, Bytes: text}}}),
		d.change(entry.GroupPreparing, generation, leaving(id)),
		d.commitAs(entry.GroupCommit{Member: id, Generation: int64(generation), Creator: rng.Uint64N(3)}, o),
		d.commit(o),
		d.deletion(rng.Int64N(3) * int64(d.now)),
		nativeChange(entry.Rewind+entry.ConsumerOp(rng.IntN(3)), 1),
	}[rng.IntN(7)]
}

// applyIfForGroups applies data if it is a well-formed entry about groups.
func (d grouping) applyIfForGroups(data []byte) {
	c, _ := entry.DecodeControl(data)
	isCommit := true
	err := entry.Batches(data, func(b *entry.Batch) { isCommit = isCommit && b.Offsets != nil })
	if c.Group != nil || c.GroupDeletion != nil || err == nil && isCommit && data[1] == 1 {
		d.verdict(data)
	}
}

func TestRandomAndMutatedEntriesKeepGroupsConsistent(t *testing.T) {
	for seed := range uint64(10) {
		d := newGrouping(t)
		rng := rand.New(rand.NewPCG(seed, 1))
		for range 100 {
			d.verdict(d.randomEntry(rng))
			data := d.randomEntry(rng)
			data[rng.IntN(len(data))] ^= 1 << rng.IntN(8)
			d.applyIfForGroups(data)
		}
	}
}

func FuzzGroupEntries(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 20 {
		f.Add(newGrouping(f).randomEntry(rng))
	}
	f.Fuzz(func(t *testing.T, data []byte) { newGrouping(t).applyIfForGroups(data) })
}

func BenchmarkAnIdleGroupCommits1000Partitions(b *testing.B) {
	d := newGrouping(b)
	offsets := make([]entry.GroupOffset, 1000)
	for i := range offsets {
		offsets[i].Topic = fmt.Sprint("orders", i)
		d.write(0, partFor(offsets[i].Topic))
	}
	data := d.commit(offsets...)
	for b.Loop() {
		d.apply(data)
	}
}

// KF6.
func TestAConsumerCommitsInAnOlderEpochOnlyForWhatItHasHeldSince(t *testing.T) {
	d := newGrouping(t)
	change := func(c entry.GroupChange) {
		c.Name = "g"
		c.Version = d.group().Version
		c.GroupHead = entry.GroupHead{Type: entry.ConsumerGroup, State: entry.GroupReconciling, Generation: 9}
		d.is(Accepted, entry.ChangeGroup(c))
	}
	x := entry.Member{ID: "x", Rack: "r", Subscription: entry.Subscription{Topics: "a b", Pattern: "c.*", Assignor: "range"}}
	b := entry.Partitions{{Topic: d.topics.byName("b").ID}}
	x.Ownership = entry.Ownership{Epoch: 5, PreviousEpoch: 4, Assigned: b, Target: b, Revoking: entry.Partitions{{Topic: d.topics.byName("a").ID, Since: 3}}}
	change(joining(x))
	require.Equal(t, []entry.Member{x}, d.Members("g"))
	for epoch, want := range map[int64]Verdict{-1: Stale, 2: Stale, 3: Accepted, 5: Accepted, 9: Stale} {
		d.is(want, d.commitBy("x", epoch, 1))
	}

	x.Ownership = entry.Ownership{Epoch: 9}
	change(entry.GroupChange{Assign: []entry.Assignment{{Member: "x", Ownership: x.Ownership}}})
	require.Equal(t, []entry.Member{x}, d.Members("g"))
	d.is(Stale, d.commitBy("x", 5, 2))
	d.is(Accepted, d.commitBy("x", 9, 2))
	x.IsAway = true
	change(joining(x))
	d.is(Stale, d.commitBy("x", 9, 3))
}
