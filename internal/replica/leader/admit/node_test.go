package admit

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// node is a Submitter with a real log, state machine and catalog. It plays the rest of the replica itself, and a test
// sets its fields to say what that reports.
type node struct {
	*Submitter
	t       *testing.T
	log     *commitlog.Log
	machine *machine.Machine
	catalog *catalog.Catalog

	leaderErr, emptyLogErr, spaceErr, tokenErr error

	isInDoubt     bool
	isApplyingLog bool
	maxKafkaBytes int
	onQueue       func()

	queued         batcher.Batch // the last batch that reached the batcher
	queuedProgress batcher.Progress
	queueCalls     int
	notedBytes     int64
}

// newNode returns a leader with the topics plain, audit (append-only), state (the newest record of each key) and history.
func newNode(t *testing.T) *node {
	log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log", SegmentBytes: 1 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	n := &node{t: t, log: log, machine: machine.New(), catalog: catalog.New(log), maxKafkaBytes: record.MaxKafkaBatch}
	n.Submitter = New(Config{
		Leader:        func() (Leader, error) { return n, n.leaderErr },
		HasAppliedLog: func() bool { return !n.isApplyingLog },
		Stamp:         func() int64 { return 1 },
		Catalog:       n.catalog, Consumers: n, Reserve: n, Logger: hclog.NewNullLogger(),
	})
	n.apply(entry.SetFormat(entry.NewestFormat, entry.Limits{Max: 99, PerMinute: 99}))
	n.create("plain", record.TopicConfig{})
	n.create("audit", record.TopicConfig{AppendOnly: true})
	n.create("state", record.TopicConfig{Keys: record.KeysNewest})
	n.create("history", record.TopicConfig{Keys: record.KeysHistory})
	return n
}

// apply stores an entry, and shows its effects in the catalog.
func (n *node) apply(data []byte) {
	index := n.machine.Applied + 1
	require.NoError(n.t, n.log.Append([]commitlog.Entry{{Index: index, Term: 1, Data: data}}))
	n.catalog.Begin()
	result := machine.Result{Touched: map[record.Consumer]struct{}{}}
	_, err := n.machine.Apply(index, 1, false, data, &result)
	require.NoError(n.t, err)
	update := catalog.Update{Accepted: result.Accepted}
	if c, err := entry.DecodeControl(data); err == nil {
		require.Equal(n.t, machine.Accepted, result.Change)
		update.Add(c)
	}
	n.catalog.Stage(n.machine, update)
	require.NoError(n.t, n.log.Publish(result.Accepted))
	n.catalog.Wake()
}

func (n *node) create(topic string, c record.TopicConfig) {
	n.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: topic, Config: c}))
}

// store appends a part to exactly the partition that it names, without any pass.
func (n *node) store(p record.Part) {
	p.NamesPartition = true
	n.apply(entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: p.Count, Timestamp: 1, Parts: []record.Part{p}}))
}

// admitted submits a batch, and returns it as the batcher gets it.
func (n *node) admitted(b batcher.Batch) *batcher.Batch {
	n.t.Helper()
	_, err := n.Submit(b)
	require.NoError(n.t, err)
	return new(n.queued)
}

// refusal submits a batch, and returns the error that refuses it as a whole. The refusal must have changed nothing.
func (n *node) refusal(b batcher.Batch) error {
	n.t.Helper()
	queueCalls, notedBytes := n.queueCalls, n.notedBytes
	_, err := n.Submit(b)
	require.Error(n.t, err)
	require.Equal(n.t, queueCalls, n.queueCalls)
	require.Equal(n.t, notedBytes, n.notedBytes)
	return err
}

func (n *node) commitCursor() error {
	_, err := n.SubmitProgress(batcher.Marks(*cursorToken()))
	return err
}

func (n *node) CheckEmptyLog() error { return n.emptyLogErr }

func (n *node) CheckSpace(isForConsumers bool) error {
	if isForConsumers {
		return nil
	}
	return n.spaceErr
}

func (n *node) IsInDoubt() bool { return n.isInDoubt }

func (n *node) Queue(b batcher.Batch) (*batcher.PendingBatch, error) {
	n.queued = b
	n.queueCalls++
	if n.onQueue != nil {
		n.onQueue()
	}
	return new(batcher.PendingBatch), nil
}

func (n *node) QueueProgress(p batcher.Progress) (*batcher.PendingBatch, error) {
	n.queuedProgress = p
	return new(batcher.PendingBatch), nil
}

func (n *node) ResolveOutput(*record.Mark) error { return n.tokenErr }

func (n *node) MaxKafkaBytes() int { return n.maxKafkaBytes }

func (n *node) Note(bytes int64) { n.notedBytes += bytes }

// batchOf returns a batch of the client ann, in which each part is an atomic group.
func batchOf(parts ...record.Part) batcher.Batch {
	b := batcher.Batch{Parts: parts, Client: batcher.Client{Principal: "ann", ReadsLocations: true}, Timestamp: 1}
	for i := range parts {
		b.Count += parts[i].Count
	}
	return b
}

func partOf(topic string, records ...[]byte) record.Part {
	return record.Part{Topic: topic, Count: uint32(len(records)), Records: testutil.Batch(records...)}
}

// recordOf returns a stored record.
func recordOf(key, value string) []byte {
	const valueTag, keyTag = 0x0a, 0x2a
	rec := protowire.AppendString([]byte{valueTag}, value)
	return protowire.AppendString(append(rec, keyTag), key)
}

func write(topic, key, value string) record.Part { return partOf(topic, recordOf(key, value)) }

func deletion(topic, key string) record.Part { return partOf(topic, record.Tombstone([]byte(key), 1)) }

func fromKafka(p record.Part) record.Part {
	p.NamesPartition = true
	p.Kafka = &record.KafkaBatch{ProducerID: -1}
	return p
}

// cursorToken returns the token that moves a cursor past the first record of the topic plain.
func cursorToken() *record.Mark {
	return &record.Mark{Consumer: record.Consumer{Topic: "plain", Name: "c"}, Epoch: 1, Offset: 1}
}
