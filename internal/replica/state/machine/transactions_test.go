package machine

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// transacting is a machine in format 5 with the empty topics a and b.
type transacting struct{ *testMachine }

func newTransacting(t testing.TB) transacting {
	d := transacting{newWithTopics(t, highLimits)}
	d.apply(entry.SetFormat(entry.Format5, entry.Limits{Max: 99, PerMinute: 99, Cursors: 99}))
	for _, name := range []string{"a", "b"} {
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: name}))
	}
	return d
}

// testProducer makes calls as a live client and its leader do together.
type testProducer struct {
	transacting
	id        string
	owner     uint64
	sequences map[string]int32
}

func (d transacting) producer(id string, owner uint64) *testProducer {
	p := &testProducer{transacting: d, id: id, owner: owner}
	p.must(p.init())
	return p
}

func (p *testProducer) must(v Verdict) {
	p.t.Helper()
	require.Equal(p.t, Accepted.String(), v.String())
}

func (p *testProducer) row() TransactionalID {
	x, _ := p.TransactionalID(p.id)
	return x
}

// call also checks that a refusal changes no table.
func (p *testProducer) call(c entry.TransactionCall) Verdict {
	c.ID = p.id
	c.Owner = p.owner
	c.Time = int64(p.now)
	c.Ticket = p.row().Tickets.Calls
	if c.Op == entry.AddOffsets {
		c.Ticket = p.row().Tickets.Offsets
	}
	if c.Op != entry.InitProducer && c.Producer == (entry.Producer{}) {
		c.Producer = p.row().Producer
	}
	if c.Outcome == nil {
		c.Outcome = p.OutcomeFor(&c)
	}
	before := p.mixTables(0)
	v := p.apply(entry.AppendTransactionCall(entry.BeginData(nil, 1), &c)).Outcomes[0].Call.Verdict
	if v != Accepted {
		require.Equal(p.t, before, p.mixTables(0))
	}
	return v
}

func (p *testProducer) init() Verdict {
	p.sequences = map[string]int32{}
	return p.call(entry.TransactionCall{Op: entry.InitProducer, Timeout: time.Minute})
}

func (p *testProducer) enrol(names ...string) Verdict {
	return p.call(entry.TransactionCall{Op: entry.AddPartitions, Partitions: names})
}

func (p *testProducer) addOffset(topic string, offset int64) Verdict {
	commit := &entry.GroupCommit{Group: "g", Generation: -1, Offsets: []entry.GroupOffset{{Topic: topic, Offset: offset}}}
	return p.call(entry.TransactionCall{Op: entry.AddOffsets, Offsets: commit})
}

func (p *testProducer) commit() Verdict {
	return p.call(entry.TransactionCall{Op: entry.CommitTransaction})
}

func (p *testProducer) abort() Verdict {
	return p.call(entry.TransactionCall{Op: entry.AbortTransaction})
}

func (p *testProducer) produce(topic string) Verdict {
	x := p.row()
	k := record.KafkaBatch{ProducerID: x.Producer.ID, Epoch: int16(x.Producer.Epoch), Sequence: p.sequences[topic], Opened: max(x.Opened, 1)}
	v := p.write(0, kafkaParts(topic, k, 1)...)
	if v == Accepted {
		p.sequences[topic]++
	}
	return v
}

// states returns a letter for each record of a topic: open, aborted or committed.
func (d transacting) states(name string) (all string) {
	t := d.topics.byName(name)
	for offset := range t.Next {
		switch {
		case t.Transactions.Open.Has(offset):
			all += "o"
		case d.Manifest().Aborted.Has(t.ID, offset):
			all += "a"
		default:
			all += "c"
		}
	}
	return all
}

// T1: a list of letters is the model. Each step also passes through a checkpoint.
func TestOneEntryDecidesAllRecordsAndOffsets(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	d := newTransacting(t)
	topics := []string{"a", "b"}
	want := map[string][]byte{}
	wantOffsets := map[string]record.Offset{}
	type write struct {
		topic  string
		offset int
	}
	var producers []*testProducer
	for i := range 3 {
		producers = append(producers, d.producer(fmt.Sprint("id", i), uint64(i%2)))
	}
	writes := make([][]write, len(producers))
	pending := map[string]record.Offset{} // only the first producer has offsets
	for step := range 600 {
		i := random.IntN(len(producers))
		p, topic := producers[i], topics[random.IntN(2)]
		var state byte
		switch k := random.IntN(10); {
		case k < 5:
			p.must(p.enrol(topic))
			p.must(p.produce(topic))
			writes[i] = append(writes[i], write{topic, len(want[topic])})
			want[topic] = append(want[topic], 'o')
		case k == 5 && i == 0:
			pending[topic] = record.Offset(len(want[topic]))
			p.must(p.enrol())
			p.must(p.addOffset(topic, int64(pending[topic])))
		case k < 7:
			p.must(p.write(0, partFor(topic)))
			want[topic] = append(want[topic], 'c')
		default:
			p.must(p.enrol())
			p.must([]func() Verdict{p.commit, p.abort, p.init}[k-7]())
			state = "caa"[k-7]
		}
		if state != 0 {
			for _, w := range writes[i] {
				want[w.topic][w.offset] = state
			}
			writes[i] = nil
		}
		if state != 0 && i == 0 {
			for name, offset := range pending {
				if state == 'c' {
					wantOffsets[name] = offset
				}
			}
			clear(pending)
		}
		usage := d.TransactionUsage()
		d.restart()
		require.Equal(t, usage, d.TransactionUsage())
		for _, name := range topics {
			require.Equal(t, string(want[name]), d.states(name), "the records of %s in step %d", name, step)
			if c := d.topics.consumers.Get(record.Consumer{Topic: name, Name: "g"}); c != nil || wantOffsets[name] > 0 {
				require.Equal(t, wantOffsets[name], c.Next, "the offset of %s in step %d", name, step)
			}
		}
	}
}

func TestAnOutdatedOutcomeEndsNothing(t *testing.T) {
	p := newTransacting(t).producer("id", 0)
	p.must(p.enrol("a"))
	p.must(p.produce("a"))
	commit := entry.TransactionCall{Op: entry.CommitTransaction, ID: "id"}
	commit.Outcome = p.OutcomeFor(&commit)
	p.must(p.addOffset("a", 0))
	require.Equal(t, Stale, p.call(commit))

	expiry := entry.TransactionCall{Op: entry.ExpireTransaction, Outcome: (&entry.Outcome{Transaction: new(p.row()).Transaction()}).Encode()}
	p.must(p.commit())
	p.must(p.enrol("a"))
	p.must(p.produce("a"))
	require.Equal(t, NotInTransaction, p.call(expiry), "the timeout of the transaction before")
	require.Equal(t, "co", p.states("a"))
}

// producerIn returns a producer with an open record in a, on a machine in a format.
func producerIn(t *testing.T, format int) *testProducer {
	d := newTransacting(t)
	if format > entry.Format5 {
		d.apply(entry.SetFormat(format, d.Summary().Limits))
	}
	p := d.producer("id", 0)
	p.must(p.enrol("a"))
	p.must(p.produce("a"))
	return p
}

// expire lets the open transaction time out, and returns the abort that its producer would send.
func (p *testProducer) expire() entry.TransactionCall {
	x := p.row()
	p.must(p.call(entry.TransactionCall{Op: entry.ExpireTransaction, Outcome: (&entry.Outcome{Transaction: x.Transaction()}).Encode()}))
	p.restart()
	return entry.TransactionCall{Op: entry.AbortTransaction, Producer: x.Producer}
}

func TestAnAbortAfterTheTimeoutReturnsTheEpoch(t *testing.T) {
	p := producerIn(t, entry.Format5)
	require.Equal(t, PreviousEpoch, p.call(p.expire()))

	p = producerIn(t, entry.Format6)
	abort := p.expire()
	require.Equal(t, PreviousEpoch, p.call(entry.TransactionCall{Op: entry.CommitTransaction, Producer: abort.Producer}))
	p.must(p.call(abort))
	require.Equal(t, abort.Producer, p.row().Producer)
	require.Equal(t, NotInTransaction, p.commit())
	p.must(p.enrol("a"))
	p.must(p.produce("a"))
	p.must(p.commit())
	require.Equal(t, "ac", p.states("a"))
}

// T4.
func TestAnEpochThatAProducerHasTakenStays(t *testing.T) {
	p := producerIn(t, entry.Format6)
	abort := p.expire()
	p.must(p.call(entry.TransactionCall{Op: entry.InitProducer, Timeout: time.Minute, Producer: abort.Producer}))
	require.Equal(t, PreviousEpoch, p.call(abort), "the producer itself has taken it")

	p.must(p.enrol("a"))
	abort = p.expire()
	p.must(p.init())
	require.Equal(t, Fenced, p.call(abort), "its successor has taken a later one")
}

func TestABatchRepeatsOnlyOneOfItsOwnTransaction(t *testing.T) {
	for format, want := range map[int]Verdict{entry.Format5: Duplicate, entry.Format6: Gap} {
		for _, end := range []func(*testProducer) Verdict{(*testProducer).abort, (*testProducer).commit} {
			p := producerIn(t, format)
			p.sequences["a"]--
			require.Equal(t, Duplicate, p.produce("a"))
			p.must(end(p))
			p.must(p.enrol("a"))
			require.Equal(t, want, p.produce("a"))
		}
	}
}

func TestAProducerGetsANewIDAfterItsLastEpoch(t *testing.T) {
	p := newTransacting(t).producer("id", 0)
	p.topics.transactions.ids.Edit("id").Producer.Epoch = lastEpoch
	before := p.row().Producer
	p.must(p.enrol("a"))
	p.must(p.produce("a"))
	p.must(p.init())
	require.NotEqual(t, before.ID, p.row().Producer.ID)
	require.Zero(t, p.row().Producer.Epoch)
	require.Equal(t, "a", p.states("a"))
	p.restart()
}

func TestAFullTableOfIDsEvictsAnIdleOneOfTheLargestPrincipal(t *testing.T) {
	d := newTransacting(t)
	d.topics.transactions.ids.limit = 4
	small := d.producer("small", 1)
	open := d.producer("open", 2)
	open.must(open.enrol("a"))
	oldest := d.producer("oldest", 2)
	newer := d.producer("newer", 2)
	newest := d.producer("newest", 2)
	require.Empty(t, oldest.row().ID)
	for _, p := range []*testProducer{small, open, newer, newest} {
		p.must(p.enrol("a"))
	}
	require.Equal(t, TransactionsFull, oldest.init())
}

// T1: a limit refuses what would begin, and never an ending.
func TestOnePrincipalCannotFillATable(t *testing.T) {
	d := newTransacting(t)
	d.topics.transactions.enrolments.quota.limit = 10
	d.topics.transactions.ranges.quota.limit = 5
	var large []*testProducer
	for i := range 5 {
		large = append(large, d.producer(fmt.Sprint("large", i), 1))
	}
	for _, p := range large[:4] {
		p.must(p.enrol("a"))
		p.must(p.produce("a"))
	}
	require.Equal(t, TransactionsFull, large[4].enrol("a"))
	require.Equal(t, TransactionsFull, large[0].produce("a"))
	large[3].must(large[3].produce("a")) // it continues its range
	small := d.producer("small", 2)
	small.must(small.enrol("a"))
	small.must(small.produce("a"))
	require.InDelta(t, 1, d.TransactionUsage().RangeFullness, 0)

	small.must(small.commit())
	large[1].must(large[1].abort())
	large[4].must(large[4].enrol("a"))
	require.Equal(t, TransactionsFull, large[4].produce("a"), "an aborted range counts until its purge")
	d.topics.packs.Purged = d.Applied
	d.topics.forgetPurged()
	large[4].must(large[4].produce("a"))
}

// T6.
func TestNoFloorPassesAnOpenRecord(t *testing.T) {
	p := newTransacting(t).producer("id", 0)
	p.must(p.write(0, partFor("a")))
	p.must(p.enrol("a"))
	p.must(p.produce("a"))
	p.must(p.write(0, partFor("a"), partFor("b")))
	a := *p.topics.byName("a")
	require.Equal(t, HasOpenRecords, p.applyChange(entry.TopicChange{Op: entry.Trim, Name: "a", ID: a.ID, Floor: a.PositionAfter, First: a.Next}))
	require.Equal(t, HasOpenRecords, p.applyChange(entry.TopicChange{Op: entry.Update, Name: "a", Config: record.TopicConfig{AppendOnly: true}, Fields: record.SetsAppendOnly}))
	p.apply(entry.SetLowest(p.Next))
	require.Equal(t, a.StablePosition(), p.topics.byName("a").Floor, "the floor of the topic with the open record")
	require.Equal(t, a.StablePosition(), p.Lowest)
	require.False(t, p.topics.byName("b").HasRecords(), "other topics go on")
	p.must(p.commit())
	p.apply(entry.SetLowest(p.Next))
	require.False(t, p.topics.byName("a").HasRecords())
}

func TestANewTopicOfTheSameNameIsNotEnrolled(t *testing.T) {
	p := newTransacting(t).producer("id", 0)
	p.must(p.enrol("a", "b"))
	p.must(p.produce("a"))
	p.must(p.produce("b"))
	p.must(p.addOffset("a", 1))
	p.must(p.applyChange(entry.TopicChange{Op: entry.Delete, Name: "a"}))
	p.must(p.applyChange(entry.TopicChange{Op: entry.Create, Name: "a"}))
	p.restart()
	require.Equal(t, NotInTransaction, p.produce("a"))
	p.must(p.commit())
	require.Nil(t, p.topics.consumers.Get(record.Consumer{Topic: "a", Name: "g"}))
	require.Equal(t, "c", p.states("b"))
	require.Equal(t, manifest.OpenRanges{}, p.topics.byName("b").Transactions.Open)
}

func TestOutcomesStayForSevenWholeDays(t *testing.T) {
	p := newTransacting(t).producer("id", 0)
	var positions []record.Position
	for day := range 12 {
		p.must(p.enrol("a"))
		p.must(p.produce("a"))
		positions = append(positions, p.Next)
		p.must(p.commit())
		floor := p.Rule(record.OutcomesTopicID).Floor
		require.LessOrEqual(t, floor, positions[max(day-outcomeDays, 0)])
		if day > outcomeDays {
			require.Greater(t, floor, positions[day-outcomeDays-1])
		}
		p.now += 24 * time.Hour
	}
}
