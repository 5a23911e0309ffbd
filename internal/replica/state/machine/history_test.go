package machine_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// randomEntry returns an entry of format 2 that has a fair chance to change m.
func randomEntry(rng *rand.Rand, m *machine.Machine) []byte {
	const peer = "00000000-0000-4000-8000-000000000001"
	names := []string{record.DefaultTopic, "a", "a.dead", "b", "c", "copy1", "copy2"}
	name, creator, now := names[rng.IntN(len(names))], rng.Uint64N(3), int64(m.Applied)*int64(20*time.Second)
	topic, _ := m.Topic(name)
	config := record.TopicConfig{RetainAge: time.Duration(rng.IntN(2))}
	p := entry.Progress{Consumer: record.Consumer{Topic: name, Name: strings.Repeat("n", 1+rng.IntN(3)), Queue: rng.IntN(4) > 0}}
	mark := record.Mark{Consumer: p.Consumer, Attempt: uint8(1 + rng.IntN(2)), Due: rng.Uint32N(3)}
	if p.Queue {
		p.QueueConfig = record.QueueConfig{Lease: time.Second << rng.IntN(2), MaxAttempts: 3, MaxOpen: []uint32{3, 9000, 10_000}[rng.IntN(3)]}
		mark.Action = record.Action(rng.IntN(int(record.Skip) + 1))
	}
	if c := m.Consumer(p.Consumer); c != nil {
		mark.Epoch, mark.Offset = c.Epoch, c.FirstOpen()+record.Offset(rng.IntN(4))
	}
	part := record.Part{Topic: name, Count: 1, Records: []byte{2, 10, 0}, Key: record.Key{byte(rng.IntN(2) * rng.IntN(100))}}
	switch n := rng.IntN(100); {
	case n < 2:
		return entry.SetLimits(entry.Limits{Max: 4 + rng.Uint32N(20), PerMinute: rng.Uint32N(4), NoCreate: rng.IntN(5) == 0})
	case n < 8:
		return entry.ChangeTopic(entry.TopicChange{
			Op: entry.Op(1 + rng.IntN(4)), Name: names[1+rng.IntN(len(names)-1)], Config: config, First: record.Offset(rng.IntN(3)), Creator: creator, Time: now,
		})
	case n < 11:
		return entry.SetFloors([]entry.Floor{{Age: config.RetainAge, Position: m.Next - min(m.Next, record.Position(rng.IntN(20)))}})
	case n < 30:
		op := entry.ConsumerOp(max(1, rng.IntN(8)-2))
		if p.Queue && (op == entry.Rewind || op == entry.TakeOver) {
			op = entry.Ensure
		}
		return entry.ChangeConsumer(entry.ConsumerChange{Op: op, Progress: p, Fields: record.QueueFields(rng.IntN(32)), Creator: creator, Time: now})
	case n < 32:
		return entry.ChangeMirror(entry.MirrorChange{Op: entry.MirrorOp(max(1, rng.IntN(8)-3)), Peer: peer, Patterns: entry.Patterns{"copy*"}})
	case n < 42:
		return entry.ChangeMirror(entry.MirrorChange{
			Op: entry.Bind + entry.MirrorOp(rng.IntN(2)), Peer: peer, Version: m.Applied,
			Bindings:  []entry.Binding{{Name: name, SourceID: 7, TargetID: topic.ID, First: topic.Next + record.Offset(rng.IntN(2)), Seen: topic.Next, Config: config}},
			Consumers: []entry.CopiedConsumer{{SourceID: 7, Remove: rng.IntN(5) == 0, Progress: p}},
		})
	case n < 48:
		data, _ := entry.Copy(peer, []entry.CopiedBatch{{Topic: name, SourceID: 7, Batch: record.Batch{First: topic.Next, Count: 1, Records: part.Records}}})
		return data
	case n < 49 && m.Cluster == "":
		return entry.ReplaceCluster(peer, "00000000-0000-4000-8000-000000000002")
	case n < 70:
		return entry.AppendMarks(entry.BeginData(nil, 1), mark)
	case n < 75:
		part.Done = &mark
	}
	b := entry.Batch{Count: 1, Parts: []record.Part{part}, Creator: creator, Timestamp: now}
	b.Legacy = entry.CheckLegacy(b.Parts) == nil && rng.IntN(2) == 0
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}

// applyNext applies an entry, and returns its verdicts and offsets as text.
func applyNext(t testing.TB, m *machine.Machine, data []byte) string {
	var r machine.Result
	_, err := m.Apply(m.Applied+1, 1+m.Applied/100, false, data, &r)
	require.NoError(t, err)
	text := r.Change.String()
	for _, o := range r.Outcomes {
		text += fmt.Sprint(" ", o.Verdict, o.Marks)
		for _, p := range o.Parts {
			text += fmt.Sprint(" ", p.Verdict, p.Offset)
		}
	}
	return text
}

// Mixed clusters need format 2 bit for bit. The digest comes from the state machine before format 3.
func TestFormat2KeepsItsVerdictsAndStates(t *testing.T) {
	digest := sha256.New224()
	for seed := range uint64(20) {
		rng, m := rand.New(rand.NewPCG(seed, 0)), machine.New()
		applyNext(t, m, entry.SetLimits(entry.Limits{Max: 9, PerMinute: 9}))
		for range 1000 {
			fmt.Fprintln(digest, applyNext(t, m, randomEntry(rng, m)), m.Fingerprint())
			digest.Write(m.Encode())
		}
	}
	require.Equal(t, "36d971b62253ee645ac63b128af8b4b7b0f8cc2b4247de62e1669609", fmt.Sprintf("%x", digest.Sum(nil)))
}
