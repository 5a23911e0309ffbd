package machine_test

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	sourceUUID = "aaaaaaaa-0000-4000-8000-000000000001"
	thirdUUID  = "cccccccc-0000-4000-8000-000000000003"
)

// target is a machine that is checkpointed and restored after each entry.
type target struct {
	*machine.Machine
	t *testing.T
}

func newTarget(t *testing.T) *target {
	m := &target{machine.New(), t}
	m.requireVerdict(machine.Accepted, entry.SetLimits(entry.Limits{Max: 10_000}))
	return m
}

func (m *target) requireVerdict(v machine.Verdict, data []byte) {
	m.t.Helper()
	var result machine.Result
	_, err := m.Apply(m.Applied+1, 1, false, data, &result)
	require.NoError(m.t, err)
	got := result.Change
	for _, o := range result.Outcomes {
		got = o.Verdict
		if o.Parts != nil {
			got = o.Parts[0].Verdict
		}
	}
	require.Equal(m.t, v.String(), got.String())
	again, err := machine.Decode(m.Encode())
	require.NoError(m.t, err)
	require.Equal(m.t, m.Summary(), again.Summary())
	require.Equal(m.t, m.Fingerprint(), again.Fingerprint())
	m.Machine = again
}

func linkEntry(op entry.MirrorOp, peer string, patterns ...string) []byte {
	return entry.ChangeMirror(entry.MirrorChange{Op: op, Peer: peer, Patterns: patterns})
}

func bindEntry(b ...entry.Binding) []byte {
	return entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: sourceUUID, Bindings: b})
}

func (m *target) copyEntry(peer string, id uint64, first record.Offset, count uint32) []byte {
	data, err := entry.Copy(peer, []entry.CopiedBatch{{Topic: "t", SourceID: id, Batch: record.Batch{First: first, Count: count, Records: make([]byte, count)}}})
	require.NoError(m.t, err)
	return data
}

func writeEntry(topic string) []byte {
	return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: 1, Parts: []record.Part{{Topic: topic, Count: 1, Records: []byte{0}}}})
}

// A second mirror may have cut the source's batches differently. Format 5 keeps its released rule.
func TestNoCopiedBatchPassesARefusedOne(t *testing.T) {
	for format, want := range map[int]machine.Verdict{entry.Format5: machine.Accepted, entry.Format6: machine.Conflict} {
		m := newTarget(t)
		m.requireVerdict(machine.Accepted, entry.SetFormat(format, entry.Limits{Max: 9}))
		m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "t"))
		config := record.TopicConfig{Partitions: 2}
		m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7, Config: config}, entry.Binding{Name: "t:1", SourceID: 8, Config: config}))
		m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 0, 1))
		copyBoth := func(count uint32) []byte {
			data, err := entry.Copy(sourceUUID, []entry.CopiedBatch{
				{Topic: "t", SourceID: 7, Batch: record.Batch{Count: count, Records: make([]byte, count)}},
				{Topic: "t:1", SourceID: 8, Batch: record.Batch{Count: 1, Records: []byte{0}}},
			})
			require.NoError(t, err)
			return data
		}
		m.requireVerdict(want, copyBoth(2))
		if want == machine.Conflict {
			m.requireVerdict(machine.Accepted, copyBoth(1)) // a duplicate is no refusal
		}
	}
}

func TestOnlyTheOriginWritesACopyUntilThePromotion(t *testing.T) {
	m := newTarget(t)
	m.requireVerdict(machine.Accepted, writeEntry("taken"))
	m.requireVerdict(machine.NotFollowing, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "t*"))
	m.requireVerdict(machine.Conflict, bindEntry(entry.Binding{Name: "taken", SourceID: 6, First: 1}))
	m.requireVerdict(machine.Conflict, bindEntry(entry.Binding{Name: "taken", SourceID: 6, TargetID: 2, First: 5}))
	m.requireVerdict(machine.NotFound, bindEntry(entry.Binding{Name: "unmatched", SourceID: 6}))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7, First: 10, Seen: 20, Config: record.TopicConfig{RetainAge: time.Hour}}))
	// A second mirror would send this binding.
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7, First: 15, Config: record.TopicConfig{RetainAge: time.Hour}}))
	m.requireVerdict(machine.Conflict, bindEntry(entry.Binding{Name: "t", SourceID: 8, First: 10}))
	m.requireVerdict(machine.Mirrored, writeEntry("t"))
	m.requireVerdict(machine.Mirrored, entry.ChangeTopic(entry.TopicChange{Op: entry.Start, Name: "t", First: 99}))
	m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 10, 2))
	m.requireVerdict(machine.Duplicate, m.copyEntry(sourceUUID, 7, 10, 2))
	m.requireVerdict(machine.Conflict, m.copyEntry(sourceUUID, 7, 11, 2))
	m.requireVerdict(machine.Conflict, m.copyEntry(sourceUUID, 7, 13, 1))
	m.requireVerdict(machine.NotFound, m.copyEntry(sourceUUID, 8, 12, 1))
	m.requireVerdict(machine.NotFollowing, m.copyEntry(thirdUUID, 7, 12, 1))

	name := record.Consumer{Topic: "t", Name: "c"}
	cursor := func(version uint64, next record.Offset) []byte {
		return entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: sourceUUID, Version: version, Consumers: []entry.CopiedConsumer{
			{SourceID: 7, Progress: entry.Progress{Consumer: name, Next: next}},
		}})
	}
	m.requireVerdict(machine.Accepted, cursor(5, 12))
	m.requireVerdict(machine.Accepted, cursor(4, 11))
	m.requireVerdict(machine.NotDelivered, cursor(6, 13))
	require.EqualValues(t, 12, m.Consumer(name).Next)

	m.requireVerdict(machine.Accepted, linkEntry(entry.Seal, thirdUUID, "t"))
	m.requireVerdict(machine.Sealed, m.copyEntry(sourceUUID, 7, 12, 1))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Unseal, thirdUUID))
	m.requireVerdict(machine.Mirrored, linkEntry(entry.Seal, sourceUUID))
	m.requireVerdict(machine.Conflict, linkEntry(entry.Promote, sourceUUID))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Promote, sourceUUID, "t*"))
	m.requireVerdict(machine.Conflict, linkEntry(entry.Unseal, sourceUUID))
	for _, late := range [][]byte{
		m.copyEntry(sourceUUID, 7, 12, 1), bindEntry(entry.Binding{Name: "t2", SourceID: 9}), cursor(9, 10), linkEntry(entry.Follow, sourceUUID, "t*"),
	} {
		m.requireVerdict(machine.NotFollowing, late)
	}
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Promote, sourceUUID, "t*"))
	topic, _ := m.Topic("t")
	require.Equal(t, machine.Origin{ID: 7, Seen: 20, Until: 12, Config: record.TopicConfig{RetainAge: time.Hour}, Promoted: true}, topic.Origin)
	require.Equal(t, "beabc0f793bfb72b", fmt.Sprintf("%.8x", sha256.Sum256(m.Encode())), "the format of entries or of the state has changed")
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: "t"}))
}

func TestASealStillAcknowledgesRepeats(t *testing.T) {
	plain := func(producer, key byte, seq uint64) []byte {
		parts := []record.Part{{Key: record.Key{key}, Records: []byte{0}}}
		return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Legacy: true, Producer: [16]byte{producer}, FirstSeq: seq, Count: 1, Parts: parts})
	}
	m, sequenced, keyed := newTarget(t), plain(1, 0, 0), plain(0, 1, 0)
	m.requireVerdict(machine.Accepted, sequenced)
	m.requireVerdict(machine.Accepted, keyed)
	m.requireVerdict(machine.Accepted, linkEntry(entry.Seal, thirdUUID, "*"))
	m.requireVerdict(machine.Duplicate, sequenced)
	m.requireVerdict(machine.Duplicate, keyed)
	m.requireVerdict(machine.Sealed, plain(1, 0, 1))
	m.requireVerdict(machine.Sealed, plain(0, 2, 0))
	require.EqualValues(t, 2, m.Next)
}

func TestTenThousandCopiesFit(t *testing.T) {
	m, all := newTarget(t), make([]entry.Binding, 10_000)
	for i := range all {
		all[i] = entry.Binding{Name: fmt.Sprintf("%064d", i), SourceID: uint64(i + 2)}
	}
	m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "*"))
	m.requireVerdict(machine.Accepted, bindEntry(all...))
	require.Less(t, len(m.Encode()), machine.MaxTopicBytes)
}

func TestATruncatedMirrorChangeIsRefused(t *testing.T) {
	data := bindEntry(entry.Binding{Name: "t", SourceID: 7})
	for n := range data {
		_, err := entry.DecodeControl(data[:n])
		require.ErrorIs(t, err, entry.ErrMalformed)
	}
}

// In a failback, the target's topic still has its retention age from before the first promotion. The source's age
// replaces it.
func TestANewCopyGetsTheAgeOfItsSource(t *testing.T) {
	m := newTarget(t)
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "t", Config: record.TopicConfig{RetainAge: time.Second}}))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "t"))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
	copied, _ := m.Topic("t")
	require.Zero(t, copied.Config.RetainAge)
}

func TestACopyOfDeadLettersCanBeReplaced(t *testing.T) {
	m := newTarget(t)
	m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "t"))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7}, entry.Binding{Name: "t.dead", SourceID: 8}))
	m.requireVerdict(machine.Accepted, entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: sourceUUID, Consumers: []entry.CopiedConsumer{
		{SourceID: 7, Progress: entry.Progress{Consumer: record.Consumer{Topic: "t", Name: "q", Queue: true}, QueueConfig: record.DefaultQueueConfig()}},
	}}))
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: "t.dead"}))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t.dead", SourceID: 9}))
}
