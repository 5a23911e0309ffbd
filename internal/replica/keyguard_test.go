package replica_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// keyedJobs is the queue "q" of the topic "docs", which has keys.
type keyedJobs struct{ slowCluster }

func withKeyedJobs(t *testing.T, config record.TopicConfig, test func(*testing.T, keyedJobs)) {
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		config.Keys = record.KeysHistory
		c.create("docs", config)
		for partition := range config.PartitionCount() {
			c.ensureQueue(record.RowName("docs", partition), "q", time.Hour)
		}
		test(t, keyedJobs{c})
	})
}

func queueIn(topic string) record.Consumer {
	return record.Consumer{Topic: topic, Name: "q", Queue: true}
}

// writeIn returns a write to a key in exactly that partition. An empty value deletes the key.
func writeIn(topic, key, value string) record.Part {
	p := keyedPart(topic, key, value, nil)
	p.NamesPartition = true
	return p
}

func (c keyedJobs) put(topic, key, value string) {
	c.t.Helper()
	_, err := c.appendGroup(writeIn(topic, key, value))
	require.NoError(c.t, err)
}

// lease returns the receipt of a partition's next job.
func (c keyedJobs) lease(topic string) record.Mark {
	c.t.Helper()
	got, _, err := c.leader().r.Consumers().Receive(c.t.Context(), dispatch.Caller{}, queueIn(topic), dispatch.ReceiveRequest{})
	require.NoError(c.t, err)
	require.Len(c.t, got, 1)
	return got[0].Receipt
}

func (c keyedJobs) stateOf(topic string, offset record.Offset) jobs.State {
	return c.leader().r.Topics().Consumers.QueuesOf(topic)[0].Jobs.Get(offset).State
}

func groupWith(done record.Mark, parts ...record.Part) replica.Batch {
	for i := range parts {
		parts[i].Joined = i > 0
	}
	parts[0].Done = &done
	return replica.Batch{Parts: parts, Count: uint32(len(parts)), Client: replica.Client{ReadsLocations: true}, Timestamp: time.Now().UnixNano()}
}

func (c keyedJobs) commit(b replica.Batch) []replica.PartResult {
	c.t.Helper()
	res, err := c.leader().submitAndWait(b)
	require.NoError(c.t, err)
	return res.Parts
}

// behind commits b while a write is still in flight: in the entry before that of b, or else in the same one.
func (c keyedJobs) behind(write record.Part, sharesEntry bool, b replica.Batch) []replica.PartResult {
	c.delayNextEntry()
	writes := []record.Part{write}
	if sharesEntry {
		writes = []record.Part{keyedPart("other", "x", "v", nil), write}
	}
	for _, p := range writes {
		_, err := c.leader().r.Submit(replica.Batch{Parts: []record.Part{p}, Count: 1, Timestamp: time.Now().UnixNano()})
		require.NoError(c.t, err)
		synctest.Wait()
	}
	return c.commit(b)
}

func (c keyedJobs) requireDeletions(want bool, topics ...string) {
	c.t.Helper()
	for _, topic := range topics {
		require.Equal(c.t, want, c.topic(topic).Keys.TombstoneEnd > 0, topic)
	}
}

func requireAlreadyDone(t *testing.T, err error) {
	t.Helper()
	refused, ok := errors.AsType[*dispatch.RefusedError](err)
	require.True(t, ok, "%v", err)
	require.Equal(t, machine.AlreadyDone, refused.Verdict)
}

func TestFinishingAJobSparesANewerOneOfItsKey(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "a", "v1")
		receipt := c.lease("docs")
		c.put("docs", "a", "v2")
		finish := func() []replica.PartResult {
			b := groupWith(receipt, keyedPart("out", "x", "first", nil), keyedPart("docs", "a", "", nil), keyedPart("out", "y", "second", nil))
			b.Parts[0].Key = record.Key{1}
			return c.commit(b)
		}
		require.Equal(t, []replica.PartResult{{Offset: 0}, {Offset: 1}, {Offset: 1}}, finish())
		require.Equal(t, jobs.Finished, c.stateOf("docs", 0))
		requireAlreadyDone(t, finish()[0].Err)
		require.EqualValues(t, 2, c.topic("out").Next)
		c.requireDeletions(false, "docs")

		newer := c.lease("docs")
		require.Equal(t, []replica.PartResult{{Offset: 2}}, c.commit(groupWith(newer, keyedPart("docs", "a", "", nil))))
		c.requireDeletions(true, "docs")
	})
}

func TestFinishingAJobSparesAWriteInFlight(t *testing.T) {
	t.Parallel()
	for _, sharesEntry := range []bool{false, true} {
		for _, partition := range []string{"docs", "docs:1"} {
			withKeyedJobs(t, record.TopicConfig{Partitions: 2}, func(t *testing.T, c keyedJobs) {
				c.put("docs", "a", "v1")
				got := c.behind(writeIn(partition, "a", "v2"), sharesEntry, groupWith(c.lease("docs"), keyedPart("docs", "a", "", nil)))
				require.NoError(t, got[0].Err)
				require.Len(t, got[0].Locations, 1)
				require.Equal(t, jobs.Finished, c.stateOf("docs", 0))
				c.requireDeletions(false, "docs", "docs:1")
			})
		}
	}
}

func TestFinishingAJobStillDeletes(t *testing.T) {
	t.Parallel()
	absent := &record.KeyCondition{Expect: record.ExpectAbsent}
	for name, finish := range map[string]func(c keyedJobs, receipt record.Mark) []replica.PartResult{
		"behind a refused duplicate": func(c keyedJobs, receipt record.Mark) []replica.PartResult {
			return c.behind(keyedPart("docs", "a", "v2", absent), true, groupWith(receipt, keyedPart("docs", "a", "", nil)))
		},
		"another key": func(c keyedJobs, receipt record.Mark) []replica.PartResult {
			c.put("docs", "b", "v1")
			return c.commit(groupWith(receipt, keyedPart("docs", "b", "", nil)))
		},
		"a version that the worker names": func(c keyedJobs, receipt record.Mark) []replica.PartResult {
			c.put("docs", "a", "v2")
			return c.commit(groupWith(receipt, keyedPart("docs", "a", "", &record.KeyCondition{Expect: record.ExpectOffset, Offset: 1})))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withKeyedJobs(t, record.TopicConfig{}, func(t *testing.T, c keyedJobs) {
				c.put("docs", "a", "v1")
				require.NoError(t, finish(c, c.lease("docs"))[0].Err)
				c.requireDeletions(true, "docs")
			})
		})
	}
	t.Run("an older value in another partition", func(t *testing.T) {
		withKeyedJobs(t, record.TopicConfig{Partitions: 2}, func(t *testing.T, c keyedJobs) {
			c.put("docs:1", "a", "v0")
			c.put("docs", "a", "v1")
			require.NoError(t, c.commit(groupWith(c.lease("docs"), keyedPart("docs", "a", "", nil)))[0].Err)
			c.requireDeletions(true, "docs", "docs:1")
		})
	})
}

func TestFinishingACompactedJobSparesTheKeysNextJob(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "a", "v1")
		receipt := c.lease("docs")
		c.put("docs", "a", "")
		c.compactNow("")
		c.put("docs", "a", "v2")
		require.Equal(t, []replica.PartResult{{Offset: 2}}, c.commit(groupWith(receipt, keyedPart("docs", "a", "", nil))))
		require.EqualValues(t, 3, c.topic("docs").Next)
	})
}

func TestFinishingAJobSparesAPinnedOne(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{KeepUnfinished: true, RetainAge: time.Second, RetainSize: 1 << 30}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "a", "v1")
		receipt := c.lease("docs")
		c.put("docs", "a", "v2")
		c.lease("docs")
		c.eventually(func() bool { return !new(c.topic("docs")).HasRecords() }, "the floor at the end")
		require.NoError(t, c.commit(groupWith(receipt, keyedPart("docs", "a", "", nil)))[0].Err)
		c.requireDeletions(false, "docs")
	})
}

// The leader may fail after the client's batch is committed, and before it has submitted the substitute.
func TestAResentBatchFinishesItsJobOnce(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "a", "v1")
		receipt := c.lease("docs")
		c.put("docs", "a", "v2")
		batch := func() replica.Batch {
			b := groupWith(receipt, keyedPart("docs", "a", "", nil), keyedPart("out", "x", "result", nil))
			b.Parts = append(b.Parts, keyedPart("other", "y", "of another client", nil))
			b.Count++
			b.Producer = [16]byte{7}
			return b
		}
		first, err := c.leader().r.Submit(batch())
		require.NoError(t, err)
		<-first.Done()
		leader := c.leader()
		require.NoError(t, leader.stop())
		leader.start()

		require.Equal(t, []replica.PartResult{{Offset: 1}, {}, {Duplicate: true, Resent: true}}, c.commit(batch()))
		requireAlreadyDone(t, c.commit(batch())[0].Err)
		require.EqualValues(t, 1, c.topic("out").Next)
		require.EqualValues(t, 1, c.topic("other").Next)
		c.requireDeletions(false, "docs")
	})
}

// kill makes the next job of "docs" dead.
func (c keyedJobs) kill() {
	receipt := c.lease("docs")
	_, _, err := c.leader().r.Consumers().Ack(c.t.Context(), queueIn("docs"), dispatch.Ack{Action: dispatch.GiveUp, Receipts: []string{receipt.Token()}})
	require.NoError(c.t, err)
}

// Q6. A client of v0.5.0 redrives in this way.
func TestTheTokenOfARedriveCursorAppendsNothing(t *testing.T) {
	t.Parallel()
	withKeyedJobs(t, record.TopicConfig{}, func(t *testing.T, c keyedJobs) {
		c.put("docs", "a", "v1")
		c.kill()
		name := record.Consumer{Topic: "docs.dead", Name: record.RedriveCursor("q")}
		cursor, err := c.leader().r.Consumers().Change(t.Context(), dispatch.Caller{}, name, dispatch.Change{Op: entry.Ensure})
		require.NoError(t, err)
		letter := record.Part{Topic: "docs", Count: 1, Records: replica.Framed(keyedRecord("a", "v1"))}
		refusal := c.commit(groupWith(record.Mark{Consumer: name, Epoch: cursor.Epoch, Offset: 1}, letter))[0].Err
		require.ErrorAs(t, refusal, new(*record.InvalidError))
		require.ErrorContains(t, refusal, "logd queue redrive")
		require.EqualValues(t, 1, c.topic("docs").Next)
		require.Equal(t, jobs.Dead, c.stateOf("docs", 0))
	})
}

func TestFinishingAJobSparesThatOfAnotherQueue(t *testing.T) {
	t.Parallel()
	ownVersion := &record.KeyCondition{Expect: record.ExpectOffset}
	output := keyedPart("out", "x", "result", nil)
	for name, x := range map[string]struct {
		parts   []record.Part
		state   jobs.State
		outputs record.Offset
	}{
		"alone":            {[]record.Part{keyedPart("docs", "a", "", nil)}, jobs.Finished, 0},
		"with an output":   {[]record.Part{output, keyedPart("docs", "a", "", nil)}, jobs.Finished, 1},
		"with a condition": {[]record.Part{keyedPart("docs", "a", "", ownVersion)}, jobs.Finished, 0},
		"with both":        {[]record.Part{output, keyedPart("docs", "a", "", ownVersion)}, jobs.Leased, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withKeyedJobs(t, record.TopicConfig{}, func(t *testing.T, c keyedJobs) {
				c.create("out", record.TopicConfig{})
				c.ensureQueue("docs", "second", time.Hour)
				c.put("docs", "a", "v1")
				for _, got := range c.commit(groupWith(c.lease("docs"), x.parts...)) {
					require.ErrorAs(t, got.Err, new(*record.InvalidError))
					require.ErrorContains(t, got.Err, "-unique")
				}
				require.Equal(t, x.state, c.stateOf("docs", 0))
				require.Equal(t, x.outputs, c.topic("out").Next)
				c.requireDeletions(false, "docs")
			})
		})
	}
}
