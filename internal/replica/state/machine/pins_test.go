package machine_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

var keepConfig = record.TopicConfig{KeepUnfinished: true, RetainSize: 1 << 20}

// keeping is a machine whose only records are those of "t", so their offsets are their positions.
type keeping struct{ *target }

func newKeeping(t *testing.T) keeping {
	m := keeping{newTarget(t)}
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatTables, entry.Limits{Max: 9, Cursors: 9, Queues: 9, Jobs: 1000}))
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "t", Config: keepConfig}))
	return m
}

func (m keeping) topic() machine.Topic {
	t, _ := m.Topic("t")
	return t
}

func boundary(offset record.Offset) entry.Boundary {
	return entry.Boundary{Position: record.Position(offset), Offset: offset}
}

func (m keeping) keepEntry(op entry.KeepOp, to record.Offset) []byte {
	t := m.topic()
	return entry.ChangeKeep(entry.Keep{Op: op, Topic: "t", Config: t.Config, From: boundary(record.Offset(t.Floor)), To: boundary(to)})
}

func queueEntry(op entry.ConsumerOp, name record.Consumer, next record.Offset, pages ...jobs.Page) []byte {
	return entry.ChangeConsumer(entry.ConsumerChange{Op: op, Progress: entry.Progress{Consumer: name, Next: next, QueueConfig: record.DefaultQueueConfig()}, Pages: pages})
}

func (m keeping) produce(p record.Part) machine.Verdict {
	var result machine.Result
	data := entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: p.Count, Parts: []record.Part{p}})
	_, err := m.Apply(m.Applied+1, 1, false, data, &result)
	require.NoError(m.t, err)
	return result.Outcomes[0].Parts[0].Verdict
}

func jobsPart(n uint32) record.Part {
	return record.Part{Topic: "t", Count: n, Records: make([]byte, n)}
}

// retained returns which of the offsets below next the rule retains.
func retained(r manifest.Rule, next record.Offset) []bool {
	all := make([]bool, next)
	for _, k := range r.Retained(nil, &record.Batch{Count: uint32(next)}) {
		for offset := k.From; offset < k.To; offset++ {
			all[offset] = true
		}
	}
	return all
}

// randomKeepEntry also returns whether the entry may delete the record of a job.
func (m keeping) randomKeepEntry(rng *rand.Rand) (_ []byte, overrides bool) {
	t := m.topic()
	name := record.Consumer{Topic: "t", Name: string(rune('a' + rng.IntN(2))), Queue: true}
	at := record.Offset(rng.Uint64N(uint64(t.Next) + 1))
	page := jobs.Page{From: at / 2, To: t.Next}
	for offset := page.From; offset < page.To; offset++ {
		if rng.IntN(2) == 0 {
			page.Rows = append(page.Rows, jobs.Job{Offset: offset, State: []jobs.State{jobs.Scheduled, jobs.Ready, jobs.Dead}[rng.IntN(3)]})
		}
	}
	switch n := rng.IntN(40); {
	case n < 12:
		return m.keepEntry(entry.RaiseFloor, min(record.Offset(t.Floor)+at%8, t.Next)), false
	case n < 22:
		return queueEntry(entry.Restore, name, t.Next, page), false
	case n < 30:
		return queueEntry([]entry.ConsumerOp{entry.Ensure, entry.Ensure, entry.Rewind, entry.Remove}[n%4], name, at), false
	case n < 32:
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: "t", Floor: record.Position(at), First: at}), true
	case n < 36:
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "t", Config: record.TopicConfig{KeepUnfinished: n > 32}, Fields: record.SetsKeepUnfinished}), n == 32
	}
	return entry.SetFloors([]entry.Floor{{Position: record.Position(at)}, {Age: machine.KeepAge, Position: record.Position(at)}}), !t.Config.KeepUnfinished
}

func TestPinsOnlyDisappearAndOnlyWithTheirJobs(t *testing.T) {
	pinned := 0
	for seed := range uint64(60) {
		m, rng := newKeeping(t), rand.New(rand.NewPCG(seed, 1))
		for step := range 150 {
			if step%3 == 0 {
				require.Equal(t, machine.Accepted, m.produce(jobsPart(2)))
			}
			old, next := m.Rule(m.topic().ID), m.topic().Next
			before := retained(old, next)
			data, overrides := m.randomKeepEntry(rng)
			applyNext(t, m.Machine, data)
			require.Equal(t, before, retained(old, next), "a rule is immutable")
			topic, queues := m.topic(), machine.QueuesOf("t", slices.Collect(m.Consumers()))
			for i, isKept := range retained(m.Rule(topic.ID), next) {
				offset := record.Offset(i)
				hasJob := slices.ContainsFunc(queues, func(q *jobs.Table) bool { return q.Get(offset).State != jobs.Finished })
				isBelow := record.Position(i) < topic.Floor
				if isKept && (!before[i] || record.Position(i) < m.Lowest || isBelow && !hasJob) || !isKept && before[i] && hasJob && !overrides {
					t.Fatalf("seed %d, step %d, offset %d: retained %t, before %t, has a job %t, %+v", seed, step, i, isKept, before[i], hasJob, topic)
				}
				if isKept && isBelow {
					pinned++
				}
			}
		}
		restored, err := machine.Decode(m.Encode())
		require.NoError(t, err)
		topic := m.topic()
		require.Equal(t, retained(m.Rule(topic.ID), topic.Next), retained(restored.Rule(topic.ID), topic.Next))
	}
	require.Greater(t, pinned, 1000)
}

func TestTheFloorStopsAtTheFirstFreshJob(t *testing.T) {
	m := newKeeping(t)
	m.produce(jobsPart(10))
	m.requireVerdict(machine.Stale, m.keepEntry(entry.RaiseFloor, 1)) // no queue yet
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, copiedQueue, 8))
	inFlight := m.keepEntry(entry.RaiseFloor, 8)
	m.requireVerdict(machine.Accepted, queueEntry(entry.Rewind, copiedQueue, 5))
	m.requireVerdict(machine.Stale, inFlight)
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.RaiseFloor, 5))
	require.EqualValues(t, 5, m.Lowest)
}

func TestAFillKeepsHolesBelowTheFloor(t *testing.T) {
	const far = 1<<33 + 5
	m := newKeeping(t)
	skip := func(from, to record.Offset, want machine.Verdict) {
		for hole := range entry.Holes("t", from, to) {
			require.Error(t, entry.CheckParts([]record.Part{hole}, hole.Count), "from a client")
			require.Equal(t, want, m.produce(hole))
		}
	}
	skip(0, 1, machine.Conflict)
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.BeginFill, far+1))
	m.produce(jobsPart(2))
	skip(2, far, machine.Accepted)
	require.EqualValues(t, far, m.topic().Floor)
	skip(far, far+2, machine.Conflict)
	m.produce(jobsPart(3))
	require.EqualValues(t, far+1, m.topic().Floor)
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, copiedQueue, far+3))
	m.requireVerdict(machine.Stale, m.keepEntry(entry.RaiseFloor, far+2))
	m.requireVerdict(machine.Accepted, queueEntry(entry.Restore, copiedQueue, far+3, jobs.Page{To: far + 1, Rows: []jobs.Job{{Offset: 1, Link: 2}, {Offset: far, State: jobs.Ready}}}))
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.EndFill, 0))
	require.Equal(t, []manifest.Range{{From: 1, To: 2}, {From: far, To: far + 1}}, slices.Collect(m.Rule(m.topic().ID).Pinned(manifest.Range{To: 2 * far})))
	require.Zero(t, m.Lowest)
}

func TestAFullTopicTakesRetriesAndWhatDrainsIt(t *testing.T) {
	m, keyed, chained := newKeeping(t), jobsPart(1), jobsPart(1)
	keyed.Key = record.Key{1}
	m.produce(keyed)
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, copiedQueue, 0))
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.SetFull, 0))
	require.Equal(t, machine.TopicFull, m.produce(jobsPart(1)))
	require.Equal(t, machine.Duplicate, m.produce(keyed))
	chained.Done = &record.Mark{Consumer: copiedQueue, Epoch: m.Consumer(copiedQueue).Epoch, Attempt: 1}
	require.Equal(t, machine.Accepted, m.produce(chained))
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.ClearFull, 0))
	require.Equal(t, machine.Accepted, m.produce(jobsPart(1)))
}
