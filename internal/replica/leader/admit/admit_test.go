package admit

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The first failure decides what a client does next, so the order of the checks is behaviour. The batch and the node
// begin with every fault, and lose one after the other.
func TestTheChecksRefuseInTheirOrder(t *testing.T) {
	n := newNode(t)
	n.leaderErr = errors.New("not the leader")
	n.emptyLogErr = errors.New("empty log")
	n.spaceErr = errors.New("low disk")
	n.isInDoubt = true
	n.tokenErr = errors.New("bad token")
	p := write("audit", "k", strings.Repeat("v", entry.MaxBatchBytes-20))
	p.Done = cursorToken()
	b := batchOf(p)
	b.Count++

	require.ErrorAs(t, n.refusal(b), new(*record.InvalidError))
	b.Count--
	for _, fault := range []*error{&n.leaderErr, &n.emptyLogErr, &n.spaceErr} {
		require.ErrorIs(t, n.refusal(b), *fault)
		*fault = nil
	}
	require.ErrorIs(t, n.refusal(b), apierr.Draining{})
	n.isInDoubt = false
	require.ErrorIs(t, n.refusal(b), n.tokenErr)
	n.tokenErr = nil
	require.Equal(t, apierr.BatchGrowth{Topic: "audit", PerRecord: uint64(record.WriterBytes("ann"))}, n.refusal(b))
	b.Parts[0].Topic = "plain"
	n.admitted(b)
}

func TestAnOrdinaryBatchPassesUnchangedAndWithoutAllocations(t *testing.T) {
	n := newNode(t)
	b := batchOf(write("plain", "k", "v"), write("state", "k", "v"))
	require.Equal(t, &b, n.admitted(b))
	require.EqualValues(t, b.RecordBytes(), n.notedBytes)

	allocations := testing.AllocsPerRun(100, func() { _, _ = n.Submit(b) })
	const byQueue = 1 // the PendingBatch
	require.EqualValues(t, byQueue, allocations)
}

func TestProgressPassesOnlyTheChecksOfTheNode(t *testing.T) {
	n := newNode(t)
	n.leaderErr = errors.New("not the leader")
	n.emptyLogErr = errors.New("empty log")
	n.isInDoubt = true
	n.tokenErr = errors.New("bad token")

	_, err := n.SubmitProgress(batcher.Marks())
	require.ErrorAs(t, err, new(*record.InvalidError))
	for _, fault := range []*error{&n.leaderErr, &n.emptyLogErr} {
		require.ErrorIs(t, n.commitCursor(), *fault)
		*fault = nil
	}
	require.ErrorIs(t, n.commitCursor(), apierr.Draining{})
	require.Zero(t, n.notedBytes)

	n.isInDoubt = false
	require.NoError(t, n.commitCursor())
	p := batcher.Marks(*cursorToken())
	require.Equal(t, p, n.queuedProgress)
	require.EqualValues(t, p.Size(), n.notedBytes)
	require.EqualValues(t, 1, testing.AllocsPerRun(100, func() { _, _ = n.SubmitProgress(p) }), "the PendingBatch")
}

func TestConsumersMayUseTheReserve(t *testing.T) {
	n := newNode(t)
	n.spaceErr = errors.New("low disk")
	require.NoError(t, n.commitCursor())

	output := write("plain", "k", "v")
	output.Done = cursorToken()
	require.ErrorIs(t, n.refusal(batchOf(output)), n.spaceErr, "a `done` token does not let records use the reserve")
}

func TestANewLeaderTakesNoRecordsBeforeItHasAppliedItsLog(t *testing.T) {
	n := newNode(t)
	n.create("wide", record.TopicConfig{Keys: record.KeysNewest, Partitions: 2})
	n.isApplyingLog = true

	notErased := write("state", "k", "v")
	notErased.If = &record.KeyCondition{Expect: record.ExpectOffset, NotErased: true}
	finish := deletion("state", "k")
	finish.Done = &record.Mark{Consumer: record.Consumer{Topic: "state", Name: "q", Queue: true}, Epoch: 1, Attempt: 1, Term: 1}
	redrive := write("state", "k", "v")
	redrive.Done = &record.Mark{Consumer: record.Consumer{Topic: "state" + record.DeadSuffix, Name: record.RedriveCursor("q")}, Epoch: 1, Offset: 1}
	for name, p := range map[string]record.Part{
		"a condition on an erasure": notErased, "finishing a unique job": finish, "a redrive": redrive,
		"a deletion in a whole topic": deletion("wide", "k"), "a topic that may have grown": write("state", "k", "v"),
		"a topic that it has yet to learn of": write("new", "k", "v"), "Kafka's batch": fromKafka(write("plain", "k", "v")),
	} {
		require.ErrorIs(t, n.refusal(batchOf(p)), apierr.Draining{}, name)
	}

	require.NoError(t, n.commitCursor()) // the state machine alone judges it
}

func TestATokenThatNeedsTheBucketRefusesOnlyItsGroup(t *testing.T) {
	n := newNode(t)
	n.tokenErr = &pack.BucketError{}
	output := write("audit", "k", "v")
	output.Done = cursorToken()
	joined := write("plain", "k", "v")
	joined.Joined = true

	got := n.admitted(batchOf(output, joined, write("plain", "other", "v")))
	require.ErrorIs(t, got.Refusal(0), n.tokenErr)
	require.ErrorIs(t, got.Refusal(1), n.tokenErr)
	require.NoError(t, got.Refusal(2))
	require.Empty(t, got.Parts[0].Records, "a later pass must not add headers to a refused part")
}

func TestOnlyAppendOnlyTopicsGetTheWriter(t *testing.T) {
	for name, origin := range map[string]func(record.Part) record.Part{
		"native": func(p record.Part) record.Part { return p }, "Kafka": fromKafka,
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			b := batchOf(origin(write("audit", "k", "v")), origin(write("plain", "k", "v")))
			sent := slices.Clone(b.Parts)
			got := n.admitted(b)
			require.True(t, got.Parts[0].HasWriter)
			rec, _, err := record.Cut(got.Parts[0].Records)
			require.NoError(t, err)
			require.Equal(t, "ann", string(record.Header(rec, record.HeaderWriter)))
			require.NotEmpty(t, record.Header(rec, record.HeaderSalt))
			require.Equal(t, sent[1].Records, got.Parts[1].Records)
			require.Equal(t, sent, b.Parts, "the caller's parts stay as they were")
			require.EqualValues(t, got.RecordBytes(), n.notedBytes, "the reserve counts the headers")
		})
	}
}

func TestWritersAreAddedEarlyUntilTheLastChangeHasEnded(t *testing.T) {
	n := newNode(t)
	hasWriter := func() bool { return n.admitted(batchOf(write("plain", "k", "v"))).Parts[0].HasWriter }
	stopFirst := n.AddWritersEarly("plain")
	stopSecond := n.AddWritersEarly("plain")
	stopFirst()
	require.True(t, hasWriter())
	stopSecond()
	require.False(t, hasWriter())
}

// Otherwise a batch without the headers could be queued after the change has waited for the queue.
func TestAddWritersEarlyWaitsUntilABatchIsQueued(t *testing.T) {
	n := newNode(t)
	n.onQueue = func() { require.False(t, n.earlyWriters.mu.TryLock()) }
	n.admitted(batchOf(write("plain", "k", "v")))
}

func TestKafkasNullValueDeletesOnlyWhereTheNewestRecordCounts(t *testing.T) {
	const nullValue = "\xe0\x7f\x01"
	n := newNode(t)
	rec := append(recordOf("k", ""), nullValue...)
	for topic, isTombstone := range map[string]bool{"state": true, "history": false, "plain": false} {
		got := n.admitted(batchOf(fromKafka(partOf(topic, rec))))
		require.Equal(t, isTombstone, record.TombstoneEnd(got.Parts[0].Records) > 0, topic)
	}
}

func TestKafkasGroupsAreRefusedOneByOne(t *testing.T) {
	n := newNode(t)
	n.maxKafkaBytes = 1000
	sized := func(bytes int) record.Part { return fromKafka(write("plain", "k", strings.Repeat("v", bytes))) }

	got := n.admitted(batchOf(sized(1100), sized(600), sized(600), sized(300)))
	require.ErrorContains(t, got.Refusal(0), "exceeds the limit of 1000", "it would never fit")
	require.NoError(t, got.Refusal(1))
	require.ErrorAs(t, got.Refusal(2), new(apierr.Overloaded), "it fits at a retry")
	require.NoError(t, got.Refusal(3))
}

func TestADeletionIsRefusedWhileItsCopiesCannotBeFound(t *testing.T) {
	n := newNode(t)
	n.create("wide", record.TopicConfig{Partitions: 2}) // it may get keys before the batch is applied
	got := n.admitted(batchOf(write("wide", "k", "v"), deletion("wide", "k")))
	require.NoError(t, got.Refusal(0))
	require.Equal(t, &batcher.TopicError{Topic: "wide", Verdict: machine.NoKeys, Part: 1}, got.Refusal(1))
}

func TestATombstoneIsCopiedToTheOtherPartitionsWithItsKey(t *testing.T) {
	const partitions = 4
	n := newNode(t)
	n.create("wide", record.TopicConfig{Keys: record.KeysNewest, Partitions: partitions})
	own := record.PartitionOfKey([]byte("k"), partitions)
	withValue, withTombstone := (own+1)%partitions, (own+2)%partitions
	n.store(write(record.RowName("wide", own), "k", "v"))
	n.store(write(record.RowName("wide", withValue), "k", "v"))
	n.store(deletion(record.RowName("wide", withTombstone), "k"))

	del := deletion("wide", "k")
	got := n.admitted(batchOf(write("plain", "k", "v"), del))
	require.Equal(t, []entry.Echo{{Part: 1, Partition: uint32(withValue), Records: del.Records}}, got.Echoes)
	require.EqualValues(t, got.RecordBytes(), n.notedBytes, "the reserve counts the copy")

	got = n.admitted(batchOf(del, write("wide", "k", "again")))
	require.Empty(t, got.Echoes, "a copy comes last in its batch, where it would delete the later write")
}
