package sim

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// The machine decides as the model does, even for marks that no leader has handed out, and across checkpoints.
func TestConsumersAgainstTheModel(t *testing.T) {
	seen := map[machine.Verdict]int{}
	for seed := range uint64(45) {
		require.NoError(t, playMarks(t, seed, seen), "seed %d", seed)
	}
	for _, v := range []machine.Verdict{
		machine.Accepted, machine.Moved, machine.NotDelivered, machine.AlreadyDone, machine.Stale, machine.OtherRecords, machine.TooManyJobs,
	} {
		require.Greater(t, seen[v], 100, "the verdict %q occurred too rarely", v)
	}
	require.NotZero(t, seen[machine.KeyTaken])
}

// playMarks gives a machine and the model the same random entries, and returns their first difference. It counts in the
// given map how often marks and parts got each verdict.
func playMarks(t *testing.T, seed uint64, seen map[machine.Verdict]int) error {
	rng, model, m := rand.New(rand.NewPCG(seed, 0)), newSimModel(1, 1<<(seed%7)), machine.New()
	switchAt := 2 + seed%5*250 // some seeds stay in format 3
	data := entry.SetFormat(entry.FormatTables, tinyLimits(rng, 2+uint32(seed%2)))
	for index := uint64(1); index < 1000; index, data = index+1, model.randomEntry(rng) {
		if index == switchAt {
			data = entry.SetFormat(entry.FormatExtended, model.limits)
		} else if index > 1 && seed%3 > 0 && rng.IntN(100) == 0 {
			data = entry.SetFormat(model.format, tinyLimits(rng, 2+rng.Uint32N(2)))
		}
		if err := applyToBoth(t, m, model, index, data, seen); err != nil {
			return err
		}
		if rng.IntN(50) == 0 {
			m = throughCheckpoint(t, m)
		}
		require.NoError(t, model.compareIDs(m), "seed %d, entry %d", seed, index)
		if _, err := model.compareConsumers(m); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
	}
	return nil
}

// applyToBoth gives an entry to a machine and the model, and returns an error if their verdicts differ.
func applyToBoth(t *testing.T, m *machine.Machine, model *simModel, index uint64, data []byte, seen map[machine.Verdict]int) error {
	m.LimitTables(model.maxProducers, model.maxNewestIDs)
	var made machine.Result
	_, err := m.Apply(index, 1, false, data, &made)
	require.NoError(t, err)
	var want []machine.Outcome
	if entry.IsControl(data) {
		c, _ := entry.DecodeControl(data) // the machine has applied it
		model.control(index, c)
	} else {
		require.NoError(t, entry.Batches(data, func(b *entry.Batch) { want = append(want, model.decide(index, b)) }))
		for _, v := range want[0].Marks {
			seen[v]++
		}
		for _, p := range want[0].Parts {
			seen[p.Verdict]++
		}
	}
	if !reflect.DeepEqual(want, made.Outcomes) {
		return fmt.Errorf("entry %d: the machine decides %+v, the model %+v", index, made.Outcomes, want)
	}
	return nil
}

func throughCheckpoint(t *testing.T, m *machine.Machine) *machine.Machine {
	restored, err := machine.Decode(m.Encode())
	require.NoError(t, err)
	return restored
}

// randomMark returns a mark near the first open record of a consumer, which need not exist.
func (m *simModel) randomMark(rng *rand.Rand) record.Mark {
	mark := record.Mark{Consumer: record.Consumer{Topic: simNames[rng.IntN(2)], Name: "c", Queue: rng.IntN(3) > 0}}
	if c := m.consumers[mark.Consumer]; c != nil && rng.IntN(20) > 0 {
		mark.Epoch, mark.Offset = c.epoch, max(c.first+record.Offset(rng.IntN(8)), 1)-1
	}
	if mark.Queue && rng.IntN(2) == 0 {
		mark.Action = []record.Action{record.Retry, record.Retry, record.Retry, record.GiveUp, record.Skip}[rng.IntN(5)]
		mark.Attempt, mark.Due = uint8(1+rng.IntN(2)), rng.Uint32()
	}
	if c := m.consumers[mark.Consumer]; c != nil && c.jobs != nil && (mark.Action == record.GiveUp || rng.IntN(5) > 0) {
		return c.randomJobMark(rng)
	}
	return mark
}

// randomJobMark returns a mark for a queue, which mostly fits its job. It is none that needs a dead letter.
func (c *simConsumer) randomJobMark(rng *rand.Rand) record.Mark {
	offsets := slices.Concat(c.openBelow(c.top+1), c.inState(jobs.Leased, jobs.Dead))
	offset := offsets[rng.IntN(len(offsets))] + record.Offset(rng.IntN(8)/7*rng.IntN(4))
	j := c.job(offset)
	mark := record.Mark{
		Consumer: c.name, Epoch: c.epoch ^ rng.Uint64N(30)/29, Offset: offset, Action: record.Lease,
		Attempt: j.failures + 1 + uint8(rng.IntN(10)/9), Term: max(j.lease+rng.Uint64N(5)/4, 1),
		JobChange: record.JobChange{
			Time: record.Millis(rng.IntN(3)), Key: uint64(offset) / 2 % 3, Worker: rng.Uint64N(3), Duration: rng.Uint32N(9),
			Reason: "no"[rng.IntN(3):], Expired: rng.IntN(2) == 0,
		},
	}
	if a := record.Lease + record.Action(rng.IntN(16)); a <= record.Forget && a != record.Bury {
		mark.Action = a
	}
	if mark.Action == record.Forget {
		mark.End = record.Offset(rng.IntN(400))
	}
	return mark
}

func (m *simModel) randomEntry(rng *rand.Rand) []byte {
	mark := m.randomMark(rng)
	switch k := rng.IntN(100); {
	case k < 3:
		op := []entry.Op{entry.Create, entry.Create, entry.Delete}[k]
		return entry.ChangeTopic(entry.TopicChange{Op: op, Creator: rng.Uint64N(2), Name: []string{"a", "a.dead", "default.dead"}[rng.IntN(3)]})
	case k < 15:
		c := entry.ConsumerChange{Op: entry.Ensure + entry.ConsumerOp(rng.IntN(5)), Progress: entry.Progress{Consumer: mark.Consumer, Next: mark.Offset}}
		c.Creator = rng.Uint64N(3)
		if c.Queue {
			c.QueueConfig, c.Fields = record.QueueConfig{Lease: time.Second, MaxAttempts: 3, MaxOpen: 1 + rng.Uint32N(6)}, record.QueueFields(rng.IntN(32))
		}
		c.ByKey = c.Queue && rng.IntN(3) > 0
		if c.Check() != nil {
			c.Op = entry.Ensure
		}
		return entry.ChangeConsumer(c)
	case k < 18:
		return entry.AdvanceTime(entry.Tick{Number: max(m.ticks+rng.Uint32N(2), 1), Elapsed: time.Duration(rng.IntN(3)) * time.Second})
	case k < 55:
		return entry.AppendMarks(entry.BeginData(nil, 1), mark, m.randomMark(rng))
	}
	parts := []record.Part{
		{Topic: record.DefaultTopic, Count: 1, Records: framed("x"), Key: record.Key{byte(rng.IntN(2) * rng.IntN(100))}},
		{Topic: simNames[rng.IntN(2)], Count: 1, Records: framed("y"), Joined: true, Conditional: rng.IntN(10) == 0},
	}
	if rng.IntN(2) == 0 {
		parts[0].Done = &mark
		if !mark.Queue && m.format >= entry.FormatExtended {
			mark.Span = min(rng.Uint64N(8), uint64(mark.Offset))
		}
		if mark.Action >= record.Lease {
			mark.Action = []record.Action{record.Done, record.GiveUp, record.Bury, record.Bury}[rng.IntN(4)]
			parts[0].Key = record.Key{} // a dead letter has no request id
			if mark.Action != record.Done {
				parts[0].Topic = mark.Topic + record.DeadSuffix
			}
		}
	}
	if rng.IntN(6) == 0 {
		parts[1].Schedule(1 + record.Millis(rng.IntN(9)))
	}
	b := entry.Batch{Count: 2, Parts: parts, Creator: rng.Uint64N(2)}
	if parts[0].Done == nil && rng.IntN(4) == 0 {
		b = entry.Batch{Count: 1, Parts: parts[:1], Legacy: true}
	}
	if rng.IntN(8) > 0 {
		b.Principal, b.Digests = rng.Uint64N(3), []uint32{1 + rng.Uint32N(4)/3, 1 + rng.Uint32N(4)/3}[:b.Count]
	}
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}
