package partitions

import (
	"maps"
	"slices"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	transactionalID = "twins"
	// group is the one whose offsets the transactions commit.
	group = "relay"
)

// transaction is an open one. It has records and offsets in all twins.
type transaction struct {
	producer *txntest.Producer
	writes   []openWrite
	offsets  map[string]uint64 // by partition
}

// openWrite is a write with the place that a commit gives it among the values and the jobs of its key.
type openWrite struct {
	write
	valuesBefore, jobsBefore int
}

// transact ends the open transaction, or else begins one, which stays open during the next steps. Until its commit, every key must
// have its old value, and every cursor its old offset.
func (w *world) transact() {
	if w.open != nil {
		w.endTransaction()
		return
	}
	writes, records := w.drawKafkaWrites()
	x := &transaction{producer: txntest.New(w.t, w.cluster.Kafka(), transactionalID).Write(records...), offsets: map[string]uint64{}}
	w.open = x
	w.logf("that transaction is open")
	w.addOffsets(records)
	w.checkOffsets()
	for _, r := range writes {
		x.writes = append(x.writes, openWrite{r, len(w.model.written[r.key]), len(w.model.jobs[r.key])})
		w.readVersion(r.key)
	}
}

// addOffsets lets the open transaction move the group past its own records.
func (w *world) addOffsets(records []*kgo.Record) {
	x := w.open
	id, epoch, err := x.producer.ProducerID(w.ctx)
	require.NoError(w.t, err)
	req := &kmsg.TxnOffsetCommitRequest{TransactionalID: transactionalID, ProducerID: id, ProducerEpoch: epoch, Group: group, Generation: -1}
	for _, r := range records {
		partition := record.RowName(r.Topic, int(r.Partition))
		if _, isAdded := x.offsets[partition]; !isAdded {
			x.offsets[partition] = uint64(r.Offset + 1)
			moved := []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: r.Partition, Offset: r.Offset + 1, LeaderEpoch: -1}}
			req.Topics = append(req.Topics, kmsg.TxnOffsetCommitRequestTopic{Topic: r.Topic, Partitions: moved})
		}
	}
	resp, err := req.RequestWith(w.ctx, x.producer) // the client repeats it after the refusal that a new connection gets
	require.NoError(w.t, err)
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			require.NoError(w.t, kerr.ErrorForCode(p.ErrorCode), topic.Topic)
		}
	}
}

// endTransaction commits or aborts the open transaction, if there is one. Steps call it if their readers would wait.
func (w *world) endTransaction() {
	x := w.open
	if x == nil {
		return
	}
	w.open = nil
	defer x.producer.Close()
	if w.rand.IntN(2) == 0 {
		w.logf("abort")
		x.producer.Abort()
	} else {
		w.logf("commit")
		x.producer.Commit()
		w.model.commit(x)
	}
	w.checkOffsets()
}

func (m *model) commit(x *transaction) {
	maps.Copy(m.offsets, x.offsets)
	for _, r := range x.writes {
		m.written[r.key] = slices.Insert(m.written[r.key], r.valuesBefore, r.value)
		if r.value != tombstone {
			m.jobs[r.key] = slices.Insert(m.jobs[r.key], r.jobsBefore, r.value)
		}
	}
}

// awaitKey ends the open transaction if it has the key's newest record, for which a condition would wait.
func (w *world) awaitKey(key string) {
	isNewest := func(r openWrite) bool { return r.key == key && r.valuesBefore == len(w.model.written[key]) }
	if w.open != nil && slices.ContainsFunc(w.open.writes, isNewest) {
		w.endTransaction()
	}
}

func (w *world) checkOffsets() {
	cursors, err := w.client.Cursors(w.ctx, "")
	require.NoError(w.t, err)
	got := map[string]uint64{}
	for _, c := range cursors {
		if topic, partition, _ := record.SplitPartition(c.GetTopic()); c.GetName() == group {
			got[record.RowName(topic, partition)] = c.GetNext()
		}
	}
	require.Equal(w.t, w.model.offsets, got, "the offsets of the committed transactions")
}
