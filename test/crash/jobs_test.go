//go:build !race

package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

var mail = record.Consumer{Topic: record.DefaultTopic, Name: "mail", Queue: true}

// A whole node crashes after every filesystem operation of a queue's life. Its checkpoint and log must give the jobs from
// before or after the call in flight, together with their records and dead letters.
func TestJobsSurviveEveryCrash(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		mem := memfs.NewRecording()
		var ops []int // when each call had returned
		var states []string
		withNode(t, mem, func(n *node) {
			for _, call := range n.queueCalls() {
				call()
				ops, states = append(ops, mem.Ops()), append(states, n.describeJobs())
				<-time.After(time.Second) // lets the node take a checkpoint
			}
			checkpoint, _ := mem.List("data/checkpoints")
			require.NotEmpty(t, checkpoint)
		})
		for s := range jobs.Finished {
			require.Contains(t, fmt.Sprint(states), "\n"+s.String(), "the calls must reach every state")
		}
		seed, recovered := maphash.MakeSeed(), map[uint64]string{}
		for op := ops[0]; op <= mem.Ops(); op++ {
			returned, _ := slices.BinarySearch(ops, op+1)
			for _, left := range []*memfs.FS{mem.KillAt(op), mem.CrashAt(op, uint64(op)), mem.CrashAt(op, ^uint64(op))} {
				sum := left.Sum(seed)
				if recovered[sum] == "" {
					withNode(t, left, func(n *node) { recovered[sum] = n.describeJobs() })
				}
				require.Contains(t, states[returned-1:min(returned+1, len(states))], recovered[sum], "other jobs after a crash at operation %d", op)
			}
		}
		t.Log(len(recovered), "crash states checked")
	})
}

// A crash comes after the trim of a scheduled job, and before the leader's sweep frees the job's row. The recovered node
// must still have that row, and its own first sweep must free it and change nothing else.
func TestSweepResumesAfterACrash(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		mem := memfs.NewRecording()
		var left *memfs.FS
		var unswept, swept string
		withNode(t, mem, func(n *node) {
			_, err := n.Consumers().Change(t.Context(), dispatch.Caller{}, mail, dispatch.Change{Op: entry.Ensure})
			require.NoError(t, err)
			n.produce("ab", time.Hour, record.NoCompression)
			require.NoError(t, n.TrimTopic(t.Context(), mail.Topic, 0, 1))
			left = mem.KillAt(mem.Ops())
			unswept = n.describeJobs()
			awaitSweep()
			swept = n.describeJobs()
		})
		require.Contains(t, unswept, " 2 rows,")
		require.Regexp(t, " 1 rows,.* Skipped:0x1,", swept)
		withNode(t, left, func(n *node) {
			require.Equal(t, unswept, n.describeJobs())
			awaitSweep()
			require.Equal(t, swept, n.describeJobs())
		})
	})
}

// nextSweep returns when a leader next sweeps its queues. A wait.Ticker follows the clock, not the start of its node.
func nextSweep() time.Time {
	return time.Now().Truncate(dispatch.SweepInterval).Add(dispatch.SweepInterval)
}

// awaitSweep advances virtual time to the next sweep, and returns when that has ended.
func awaitSweep() {
	<-time.After(time.Until(nextSweep()))
	synctest.Wait()
}

// node is the leader of a cluster of one.
type node struct {
	*replica.Replica
	t        *testing.T
	receipts map[record.Offset]string
}

// withNode starts a node, and calls use once it leads. The node has not swept its queues by then, so it has the jobs of mem.
func withNode(t *testing.T, mem *memfs.FS, use func(*node)) {
	const id = "n1.00000001"
	awaitSweep() // a node that starts at any other time may sweep right after its election
	firstSweep := nextSweep()
	r, err := replica.Open(replica.Config{
		ID: id, FS: mem, Dir: "data", SegmentBytes: 1024, ZeroAheadBytes: 512, CheckpointEntries: 3, Heartbeat: 100 * time.Millisecond,
		Logger: hclog.NewNullLogger(),
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	defer func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, r.Close())
	}()
	if !r.HasState() {
		require.NoError(t, r.Bootstrap(ctx, "5f0e0d0c-0b0a-4908-8706-050403020100", []string{id}))
	}
	require.Eventually(t, func() bool { return r.View().IsLeader }, time.Minute, 50*time.Millisecond)
	require.True(t, time.Now().Before(firstSweep), "the election took so long that a sweep may have changed the jobs")
	use(&node{r, t, map[record.Offset]string{}})
}

// queueCalls returns calls that each change the queue by one entry.
func (n *node) queueCalls() []func() {
	ctx, d := n.t.Context(), n.Consumers()
	must := func(_ any, err error) { require.NoError(n.t, err) }
	change := func(c dispatch.Change) { must(d.Change(ctx, dispatch.Caller{}, mail, c)) }
	ack := func(a dispatch.Action, offset record.Offset, delay time.Duration) {
		_, _, err := d.Ack(ctx, mail, dispatch.Ack{Action: a, Receipts: []string{n.receipts[offset]}, Delay: delay, Reason: "no stamp"})
		require.NoError(n.t, err)
	}
	settings := record.QueueConfig{ByKey: true, Lease: time.Hour}
	return []func(){
		func() { change(dispatch.Change{Op: entry.Ensure, Fields: record.SetsByKey, QueueConfig: settings}) },
		func() { n.produce("aabbcde", 0, record.Zstd) },
		func() { n.receive(1) },
		func() { ack(dispatch.Retry, 0, time.Hour) },
		func() { n.produce("fg", time.Hour, record.Zstd) },
		func() { n.receive(4) },
		func() { change(dispatch.Change{Op: entry.Configure, Fields: record.SetsLease, QueueConfig: settings}) },
		func() { ack(dispatch.Extend, 6, 0) },
		func() { ack(dispatch.GiveUp, 2, 0) },
		func() { ack(dispatch.Retry, 4, time.Hour) },
		func() { ack(dispatch.Release, 5, 0) },
		func() {
			f := dispatch.Finish{Queue: mail, Receipts: []string{n.receipts[6]}, Next: 1}
			d.Finish(ctx, "", &f)
			require.Len(n.t, f.Deliveries, 1)
		},
		func() { must(d.Redrive(ctx, mail, []record.Offset{2, 4, 7})) },
		func() { must(d.Cancel(ctx, mail, []record.Offset{0, 8})) },
		func() { must(d.Purge(ctx, mail, new(record.Offset(5)))) },
		func() { n.produce("h", 0, record.NoCompression) },
		func() { change(dispatch.Change{Op: entry.Rewind, Offset: new(record.Offset(9))}) }, // scheduled jobs would take a second entry
		func() { n.receive(1) },
		func() { must(nil, n.TrimTopic(ctx, mail.Topic+record.DeadSuffix, 0, 1)) },
		func() { must(nil, n.TrimTopic(ctx, mail.Topic, 0, 8)) }, // inside a batch; it frees segments
	}
}

// produce gives the topic that compression, and appends a record for each letter, which is its key. The last record has a value
// that makes the part large enough to be compressed.
func (n *node) produce(keys string, delay time.Duration, compression record.Compression) {
	require.NoError(n.t, n.UpdateTopic(n.t.Context(), mail.Topic, record.TopicConfig{Compression: compression}, record.SetsCompression))
	p := record.Part{Topic: mail.Topic, Count: uint32(len(keys))}
	for i, key := range []byte(keys) {
		r := &logv1.Record{Key: []byte{key}}
		if i == len(keys)-1 && compression == record.Zstd {
			r.Value = make([]byte, entry.MinCompressedBytes)
		}
		rec, err := proto.Marshal(r)
		require.NoError(n.t, err)
		p.Records = record.AppendToBatch(p.Records, rec)
	}
	if delay > 0 {
		p.Schedule(record.DueAt(time.Now().Add(delay)))
	}
	pending, err := n.Submit(replica.Batch{Count: p.Count, Parts: []record.Part{p}, Timestamp: time.Now().UnixNano()})
	require.NoError(n.t, err)
	res, err := pending.Wait(n.t.Context())
	require.NoError(n.t, err)
	require.NoError(n.t, res.Parts[0].Err)
	require.Equal(n.t, compression == record.Zstd, isCompressed(n.t, n.Replica, res.Position-1))
}

// isCompressed reports whether the log holds the record at a position in a frame.
func isCompressed(t *testing.T, r *replica.Replica, position record.Position) bool {
	b, err := r.Log().BatchAt(uint64(position))
	require.NoError(t, err)
	return b.Decoded != 0
}

func (n *node) receive(count int) {
	got, _, err := n.Consumers().Receive(n.t.Context(), dispatch.Caller{}, mail, dispatch.ReceiveRequest{Max: count, Worker: "w", Process: "p"})
	require.NoError(n.t, err)
	require.Len(n.t, got, count)
	for _, d := range got {
		n.receipts[d.Receipt.Offset] = d.Receipt.Token()
	}
}

// describeJobs returns all replicated state of the queue.
func (n *node) describeJobs() string {
	view, err := n.Topics().Consumers.Find(mail)
	require.NoError(n.t, err)
	letters, err := n.Topics().Find(mail.Topic + record.DeadSuffix)
	require.NoError(n.t, err)
	c := view.Consumer
	text := fmt.Appendf(nil, "%d records, %d letters, %d rows, epoch %x, %#v", view.Topic.Next, letters.Next, view.Quota.Rows, c.Epoch, c.Progress)
	for offset := range view.Topic.Next {
		batches, err := n.Topics().Records.Read(view.Topic, offset, 1, func(n int) []byte { return make([]byte, n) })
		text = fmt.Append(text, err)
		if len(batches) > 0 {
			rec := record.Slice(batches[0].Records, uint64(offset-batches[0].First), uint64(offset-batches[0].First+1))
			text = fmt.Appendf(text, " %x", crc32.ChecksumIEEE(rec))
		}
	}
	if c.Jobs != nil {
		for j := range c.Jobs.All {
			text = fmt.Appendf(text, "\n%s %d %x", j.State, j.Offset, j.Hash())
		}
	}
	return string(text)
}
