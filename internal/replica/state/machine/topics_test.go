package machine

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
)

// testMachine is a machine with topics that a test gives one entry after another.
type testMachine struct {
	*Machine
	t   testing.TB
	now time.Duration
}

var highLimits = entry.Limits{Max: 1 << 20, PerMinute: 1 << 20}

func newWithTopics(t testing.TB, limits entry.Limits) *testMachine {
	d := &testMachine{Machine: New(), t: t, now: 1000 * time.Hour}
	d.apply(entry.SetLimits(limits))
	return d
}

func (d *testMachine) apply(data []byte) (result Result) {
	_, err := d.Apply(d.Applied+1, 1, false, data, &result)
	require.NoError(d.t, err)
	return result
}

func partFor(topic string) record.Part {
	return record.Part{Topic: topic, Count: 1, Records: []byte{1, 'x'}}
}

func joinedPartFor(topic string) record.Part {
	p := partFor(topic)
	p.Joined = true
	return p
}

func partsEntry(b entry.Batch, parts ...record.Part) []byte {
	b.Parts, b.Count = parts, uint32(len(parts))
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}

// write returns the verdict on the first of the parts.
func (d *testMachine) write(creator uint64, parts ...record.Part) Verdict {
	return d.apply(partsEntry(entry.Batch{Creator: creator, Timestamp: int64(d.now)}, parts...)).Outcomes[0].Parts[0].Verdict
}

func (d *testMachine) applyChange(c entry.TopicChange) Verdict {
	c.Time = int64(d.now)
	return d.apply(entry.ChangeTopic(c)).Change
}

// restart replaces the machine with the one from its checkpoint.
func (d *testMachine) restart() {
	m, err := Decode(d.Encode())
	require.NoError(d.t, err)
	require.Equal(d.t, d.Fingerprint(), m.Fingerprint())
	require.Equal(d.t, d.Summary(), m.Summary())
	d.Machine = m
}

func longName(i int) string { return fmt.Sprintf("%0128d", i) }

// I31: the parts of a group share their verdict.
func TestEachLimitRefusesOnlyNewTopics(t *testing.T) {
	for _, tc := range []struct {
		limits  entry.Limits
		creator uint64
		fit     int
		want    Verdict
	}{
		{entry.Limits{Max: 3, PerMinute: 9}, 0, 3, TooMany},
		{entry.Limits{Max: 9, PerMinute: 3}, 1, 3, TooFast},
		{highLimits, 1, 932, ShareFull},
		{highLimits, 0, 9326, StateFull},
	} {
		t.Run(tc.want.String(), func(t *testing.T) {
			d := newWithTopics(t, tc.limits)
			for i := range tc.fit - 1 {
				require.Equal(t, Accepted, d.write(tc.creator, partFor(longName(i))))
			}
			d.restart()
			require.Equal(t, tc.want, d.write(tc.creator, partFor(longName(1e6)), joinedPartFor(longName(2e6))), "a group creates all its topics or none")
			require.Equal(t, Accepted, d.write(tc.creator, partFor(longName(3e6)), joinedPartFor(longName(3e6))))
			require.Equal(t, tc.want, d.write(tc.creator, partFor(longName(1e6))))
			require.Equal(t, tc.want, d.applyChange(entry.TopicChange{Op: entry.Create, Name: longName(1e6), Creator: tc.creator}))
			require.Equal(t, Accepted, d.write(tc.creator, partFor(longName(0))))

			d.now += time.Minute
			require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: longName(0)}))
			require.Equal(t, Accepted, d.write(tc.creator, partFor(longName(1e6))))
		})
	}
}

func TestOnlyAdministratorsCreateTopicsUnderNoCreate(t *testing.T) {
	d := newWithTopics(t, entry.Limits{Max: 9, PerMinute: 9, NoCreate: true})
	require.Equal(t, NotCreated, d.write(1, partFor("a")))
	require.Equal(t, NotCreated, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "a", Creator: 1}))
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "a"}))
	require.Equal(t, Accepted, d.write(1, partFor("a")))
}

func TestARecreatedTopicIsANewTopic(t *testing.T) {
	d := newWithTopics(t, highLimits)
	keyed := partFor("a")
	keyed.Key, keyed.Conditional = record.Key{1}, true
	require.Equal(t, Accepted, d.write(1, keyed))
	require.Equal(t, Duplicate, d.write(1, keyed), "the request key is checked before the condition")
	first, _ := d.Topic("a")
	remove := entry.TopicChange{Op: entry.Delete, Name: "a", ID: first.ID}
	require.Equal(t, Accepted, d.applyChange(remove))
	d.restart()
	require.Equal(t, Deleted, d.write(1, keyed))
	d.now += time.Hour
	require.Equal(t, Accepted, d.write(1, keyed))
	require.Equal(t, NotFound, d.applyChange(remove))
}

// A checkpoint of more than 4 MiB could be neither stored nor sent.
func TestTheLargestStateFitsACheckpoint(t *testing.T) {
	d := newWithTopics(t, highLimits)
	d.apply(entry.BindCluster("0f0e0d0c-0b0a-4908-8706-050403020100"))
	for i := 0; d.write(0, partFor(longName(i))) == Accepted; i++ {
		if i < 2*maxDeleted {
			d.applyChange(entry.TopicChange{Op: entry.Delete, Name: longName(i)})
		}
	}
	for i := range maxRecentIDs {
		d.recent.add(record.Key{1, byte(i), byte(i >> 8)}, requestid.Original{Offset: 0})
		d.producers.append(&entry.Batch{Producer: [16]byte{1, byte(i >> 3), byte(i >> 11)}}, rememberedBatch{parts: 1}, 0)
	}
	require.InDelta(t, 4<<20-4096, len(d.Encode()), 4096)
	d.restart()
}

func TestTopicEntriesAreRefusedUntilTopicsAreEnabled(t *testing.T) {
	for _, data := range topicEntries() {
		_, err := New().Apply(1, 1, false, data, new(Result))
		require.ErrorIs(t, err, entry.ErrMalformed)
	}
}

func TestEntriesAndStatesThatAreCutShortAreRefused(t *testing.T) {
	d := newWithTopics(t, highLimits)
	for _, data := range topicEntries() {
		for n := range data {
			_, err := newWithTopics(t, highLimits).Apply(2, 1, false, data[:n], new(Result))
			require.Error(t, err, "%x", data[:n])
		}
		d.apply(data)
	}
	state := d.Encode()
	for n := range state {
		_, err := Decode(state[:n])
		require.ErrorIs(t, err, ErrMalformed)
	}
}

// Stored entries and checkpoints must mean the same to every later version.
func TestTheFormatOfTopicsIsStable(t *testing.T) {
	d := newWithTopics(t, highLimits)
	for _, data := range topicEntries() {
		d.apply(data)
	}
	require.Equal(t, "871037cd12bf109f53adbf4b7c6d666a2ca94e734ca27fc2117cc088 fd8afe8636a8b501", fmt.Sprintf("%x %x", sha256.Sum224(d.Encode()), d.Fingerprint()))
}

func topicEntries() [][]byte {
	keyed := partFor("a")
	keyed.Key, keyed.Conditional = record.Key{1}, true
	return [][]byte{
		partsEntry(entry.Batch{Producer: [16]byte{1}, Creator: 2, Timestamp: 3}, keyed, joinedPartFor("b"), record.Part{Count: 1, Refused: true}),
		entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "c", Config: record.TopicConfig{RetainAge: 4}, First: 5}),
		entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: "a", Time: 6}),
		entry.SetFloors([]entry.Floor{{Age: 4, Position: 1}}),
	}
}

// Every entry that a machine accepts leaves a state that can be restored.
func FuzzTopicEntry(f *testing.F) {
	for _, data := range topicEntries() {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		d := newWithTopics(t, highLimits)
		d.apply(topicEntries()[0])
		if _, err := d.Apply(d.Applied+1, 1, false, data, new(Result)); err == nil {
			d.restart()
		}
	})
}
