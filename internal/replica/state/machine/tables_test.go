package machine_test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

func format3(total, share uint32) []byte {
	return entry.SetFormat(entry.FormatTables, entry.Limits{
		Max: total, Cursors: total, Queues: total, Jobs: 4 * total, PerMinute: 1 << 20, Share: entry.Counts{Topics: share, Cursors: share, Queues: share},
	})
}

func creation(kind string, i int, creator uint64) []byte {
	name := fmt.Sprintf("%s-%07d", kind, i)
	if kind == "topics" {
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: name, Creator: creator})
	}
	return entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Creator: creator, Progress: entry.Progress{
		Consumer: record.Consumer{Topic: record.DefaultTopic, Name: name, Queue: kind == "queues"}, QueueConfig: record.DefaultQueueConfig(),
	}})
}

// One machine restarts from its checkpoint all the time, and the other never takes one. Each snapshot is written only
// after further entries, so a change that bypasses its table shows.
func TestCheckpointsChangeNothingAcrossTheSwitch(t *testing.T) {
	for seed := range uint64(10) {
		rng, m, steady := rand.New(rand.NewPCG(seed, 0)), machine.New(), machine.New()
		switchAt := int(seed) * 50
		for i := range 1000 {
			data := randomEntry(rng, m)
			if i == switchAt {
				data = format3(8, 3)
			} else if i == switchAt+300 {
				data = entry.SetFormat(entry.FormatExtended, m.Summary().Limits)
			} else if i == 0 {
				data = entry.SetLimits(entry.Limits{Max: 9, PerMinute: 9})
			} else if i > switchAt && i%2 == 0 {
				data = randomJobEntry(rng, m)
			}
			before, snapshot := m.Encode(), m.Snapshot()
			require.Equal(t, applyNext(t, steady, data), applyNext(t, m, data))
			var late bytes.Buffer
			require.NoError(t, snapshot.Write(&late))
			require.Equal(t, before, late.Bytes())
			if rng.IntN(10) == 0 {
				var err error
				m, err = machine.Decode(m.Encode())
				require.NoError(t, err)
				require.Equal(t, steady.Fingerprint(), m.Fingerprint())
				require.Equal(t, steady.Summary(), m.Summary())
				require.Equal(t, steady.Links(), m.Links())
				require.Equal(t, maps.Collect(steady.Creators), maps.Collect(m.Creators))
				require.Equal(t, slices.Collect(steady.Topics()), slices.Collect(m.Topics()))
				require.Equal(t, consumersOf(steady), consumersOf(m))
			}
		}
		require.Equal(t, entry.FormatExtended, m.Format())
		require.EqualValues(t, 8, m.Summary().Limits.Queues, "limits of format 2 are ignored after the switch")
	}
}

func TestLimitsAreCounts(t *testing.T) {
	for _, kind := range []string{"topics", "cursors", "queues"} {
		m := machine.New()
		applyNext(t, m, format3(5, 2))
		var got []string
		for i, creator := range []uint64{1, 1, 1, 0, 0, 0, 0, 2} {
			got = append(got, applyNext(t, m, creation(kind, i, creator)))
		}
		const ok = "accepted"
		require.Equal(t, []string{ok, ok, "share of " + kind + " full", ok, ok, ok, "too many " + kind, "too many " + kind}, got)
		require.InDelta(t, 1, m.FullestShare(), 0)
	}
}

func largeMachine(t testing.TB) *machine.Machine {
	m := machine.New()
	applyNext(t, m, format3(150_000, 120_000))
	for kind, n := range map[string]int{"topics": 100_000, "cursors": 100_000, "queues": 10_000} {
		for i := range n {
			applyNext(t, m, creation(kind, i, 1))
		}
	}
	return m
}

func TestOnePrincipalHasAHundredThousandTopics(t *testing.T) {
	m, err := machine.Decode(largeMachine(t).Encode())
	require.NoError(t, err)
	require.Equal(t, entry.Counts{Topics: 100_001, Cursors: 100_000, Queues: 10_000}, m.Summary().Counts)
}

func BenchmarkLargeState(b *testing.B) {
	m := largeMachine(b)
	state := m.Encode()
	produce := entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: 1, Parts: []record.Part{{Topic: "topics-0000007", Count: 1, Records: []byte{0}}}})
	for name, step := range map[string]func() error{
		"produce": func() error {
			_, err := m.Apply(m.Applied+1, m.Term(), false, produce, new(machine.Result))
			return err
		},
		"floors": func() error {
			_, err := m.Apply(m.Applied+1, m.Term(), false, entry.SetLowest(1), new(machine.Result))
			return err
		},
		"snapshot": func() error { m.Snapshot(); return nil },
		"write":    func() error { return m.Snapshot().Write(io.Discard) },
		"read":     func() error { _, err := machine.Decode(state); return err },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				require.NoError(b, step())
			}
		})
	}
}

type consumerRows struct {
	machine.Consumer
	rows []*jobs.Job
}

// consumersOf returns values that do not depend on the shapes of trees.
func consumersOf(m *machine.Machine) (all []consumerRows) {
	for c := range m.Consumers() {
		k := consumerRows{Consumer: *c}
		if c.Jobs != nil {
			k.rows, k.Jobs = slices.Collect(c.Jobs.All), nil
		}
		all = append(all, k)
	}
	return all
}

// randomJobEntry is randomEntry for the entries about jobs that format 3 adds.
func randomJobEntry(rng *rand.Rand, m *machine.Machine) []byte {
	queues := slices.DeleteFunc(slices.Collect(m.Consumers()), func(c *machine.Consumer) bool { return !c.Queue })
	if len(queues) == 0 {
		return creation("queues", 0, 0)
	}
	c := queues[rng.IntN(len(queues))]
	j := c.Jobs.Get(c.FirstOpen() + record.Offset(rng.IntN(3)))
	mark := record.Mark{
		Consumer: c.Consumer, Epoch: c.Epoch, Offset: j.Offset, Attempt: j.Attempt(), Term: 1, Action: record.Lease + record.Action(rng.IntN(12)),
		JobChange: record.JobChange{Time: record.Millis(rng.IntN(2)), Key: rng.Uint64N(3), Worker: 1, Process: 2, Duration: 3, Reason: "why", Expired: true},
	}
	part := record.Part{Topic: c.Topic, Count: 2, Records: []byte{0, 0}}
	switch n := rng.IntN(20); {
	case n == 0:
		c.Backoff, c.ByKey = 1, true
		op := []entry.ConsumerOp{entry.Configure, entry.Rewind, entry.Restore}[rng.IntN(3)]
		return entry.ChangeConsumer(entry.ConsumerChange{Op: op, Progress: c.Progress, Fields: record.SetsBackoff | record.SetsByKey, Pages: []jobs.Page{c.Jobs.Page(0, c.Next)}})
	case n == 1:
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: c.Topic, Floor: m.Next - record.Position(rng.IntN(20))})
	case n < 4:
		part.Schedule(7)
	case mark.Action == record.Bury:
		part.Done = &mark
	default:
		return entry.AppendMarks(entry.BeginData(nil, 1), mark, mark)
	}
	return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: 2, Parts: []record.Part{part}})
}
