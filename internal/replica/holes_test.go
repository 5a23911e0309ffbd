package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// sparseTopic is a topic with keys, and its cursor and queue.
type sparseTopic struct {
	*cluster
	name          string
	cursor, queue record.Consumer
}

const sparseTombstoneAge = 15 * time.Second

func withSparseTopic(t *testing.T, nodes int, config record.TopicConfig, test func(*testing.T, *sparseTopic)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &sparseTopic{bootPacked(t, nodes, nil), "k", record.Consumer{Topic: "k", Name: "c"}, record.Consumer{Topic: "k", Name: "q", Queue: true}}
		config.Keys, config.TombstoneAge = record.KeysHistory, sparseTombstoneAge
		require.NoError(t, s.leader().r.CreateTopic(t.Context(), "k", config, 0))
		test(t, s)
	})
}

// put writes the keys, and deletes those with a minus sign. Another topic keeps positions apart from offsets.
func (s *sparseTopic) put(keys string) {
	for word := range strings.FieldsSeq(keys) {
		part := keyedPart(s.name, word, "v", nil)
		if key, ok := strings.CutPrefix(word, "-"); ok {
			part = keyedPart(s.name, key, "", nil)
		}
		_, err := s.appendGroup(part, keyedPart("other", "x", "v", nil))
		require.NoError(s.t, err)
	}
}

func (s *sparseTopic) now() catalog.Topic {
	t, err := s.leader().r.Topics().Find(s.name)
	require.NoError(s.t, err)
	return t
}

func (s *sparseTopic) compact() {
	_, err := s.leader().r.Erase(s.t.Context(), s.name, manifest.Erase{})
	require.NoError(s.t, err)
	s.eventually(func() bool { return s.now().Keys.Clean == s.now().Next }, "a pass")
}

func (s *sparseTopic) expire() {
	time.Sleep(sparseTombstoneAge)
	s.eventually(func() bool { return s.now().Keys.Horizon == s.now().Keys.TombstoneEnd }, "no tombstones")
}

func (s *sparseTopic) restartLeader() {
	n := s.leader()
	require.NoError(s.t, n.stop())
	n.start()
	s.leader()
	time.Sleep(time.Second)
}

func (s *sparseTopic) consumers() *dispatch.Dispatcher { return s.leader().r.Consumers() }

func (s *sparseTopic) change(name record.Consumer, c dispatch.Change) {
	_, err := s.consumers().Change(s.t.Context(), dispatch.Caller{}, name, c)
	require.NoError(s.t, err)
}

func (s *sparseTopic) stateOf(name record.Consumer) (*machine.Consumer, catalog.Lag) {
	view, err := s.leader().r.Topics().Consumers.Find(name)
	require.NoError(s.t, err)
	lag, err := s.leader().r.Topics().Consumers.Lag(view.Consumer, time.Now())
	require.NoError(s.t, err)
	return view.Consumer, lag
}

// next requires the cursor's next records, and returns the last token.
func (s *sparseTopic) next(done string, offsets ...record.Offset) string {
	s.t.Helper()
	for _, offset := range offsets {
		step, err := s.consumers().Next(s.t.Context(), dispatch.Caller{}, dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: s.cursor}, Done: done})
		require.NoError(s.t, err)
		require.Equal(s.t, []any{true, offset + 1, uint64(0)}, []any{len(step.Records) > 0, step.Done.Offset, step.Skipped})
		done = step.Done.Token()
	}
	return done
}

func (s *sparseTopic) receive(want ...record.Offset) (receipts []string) {
	s.t.Helper()
	got, _, err := s.consumers().Receive(s.t.Context(), dispatch.Caller{}, s.queue, dispatch.ReceiveRequest{Max: 100})
	require.NoError(s.t, err)
	var offsets []record.Offset
	for _, d := range got {
		offsets, receipts = append(offsets, d.Receipt.Offset), append(receipts, d.Receipt.Token())
	}
	require.Equal(s.t, want, offsets)
	return receipts
}

// ack delays a retry by a day.
func (s *sparseTopic) ack(a dispatch.Action, receipts ...string) machine.Verdict {
	verdicts, _, err := s.consumers().Ack(s.t.Context(), s.queue, dispatch.Ack{Action: a, Receipts: receipts, Delay: 24 * time.Hour})
	require.NoError(s.t, err)
	return verdicts[0]
}

func TestACursorMissesNoTombstoneSilently(t *testing.T) {
	t.Parallel()
	withSparseTopic(t, 3, record.TopicConfig{}, func(t *testing.T, s *sparseTopic) {
		s.put("a a b c a -a")
		done := s.next("", 0)
		s.compact()
		require.NoError(t, s.consumers().Commit(t.Context(), catalog.CursorScope{Consumer: s.cursor}, done), "its record is gone")
		done = s.next(done, 2)
		s.expire()
		s.restartLeader()
		_, err := s.consumers().Next(t.Context(), dispatch.Caller{}, dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: s.cursor}, Done: done})
		require.Equal(t, &catalog.TombstonesMissedError{Offset: 3}, err)

		s.change(s.cursor, dispatch.Change{Op: entry.Rewind})
		done = s.next("", 2)
		s.restartLeader()
		require.NoError(t, s.consumers().Commit(t.Context(), catalog.CursorScope{Consumer: s.cursor}, s.next(done, 3)))
		_, lag := s.stateOf(s.cursor)
		require.Zero(t, lag, "only a hole remains")
		step, err := s.consumers().Next(t.Context(), dispatch.Caller{}, dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: s.cursor}})
		require.NoError(t, err)
		require.Empty(t, step.Records)
		s.put("-b")
		s.next(step.Done.Token(), 6)

		s.cursor.Name = "new"
		s.next("", 2, 3, 6)
	})
}

func TestCompactedJobsReleaseTheirKeys(t *testing.T) {
	t.Parallel()
	withSparseTopic(t, 3, record.TopicConfig{}, func(t *testing.T, s *sparseTopic) {
		s.change(s.queue, dispatch.Change{Op: entry.Ensure, Fields: record.SetsByKey | record.SetsLease, QueueConfig: record.QueueConfig{ByKey: true, Lease: time.Hour}})
		s.put("delayed dead done failed buried done")
		r := s.receive(0, 1, 2, 3, 4)
		s.ack(dispatch.Retry, r[0])
		s.ack(dispatch.GiveUp, r[1])
		s.put("-delayed -dead -done -failed -buried delayed done failed buried")
		s.receive()
		s.compact()
		s.restartLeader() // the next one knows no record checks
		time.Sleep(2 * dispatch.SweepInterval)
		s.receive(11) // the other keys stay with their workers
		n, err := s.consumers().RedriveDead(t.Context(), s.queue)
		require.NoError(t, err)
		require.Zero(t, n)

		require.Equal(t, machine.Accepted, s.ack(dispatch.Done, r[2]))
		require.Equal(t, machine.Accepted, s.ack(dispatch.Retry, r[3]))
		require.Equal(t, machine.AlreadyDone, s.ack(dispatch.GiveUp, r[4]), "there is no letter")
		require.NoError(t, s.consumers().DropDeleted(t.Context()))
		s.receive(12, 13, 14)
		q, _ := s.stateOf(s.queue)
		require.Equal(t, jobs.Counts{jobs.Leased: 4}, q.Jobs.Summary().Counts)
		require.Equal(t, []uint64{4, 1}, []uint64{q.Skipped, q.Dead}, "the dead and the finished job are not lost")
	})
}

func TestPinnedJobsAndFloorsAmongHoles(t *testing.T) {
	t.Parallel()
	withSparseTopic(t, 1, record.TopicConfig{KeepUnfinished: true, RetainSize: 1 << 30, RetainAge: 8 * time.Second}, func(t *testing.T, s *sparseTopic) {
		s.put("a b a")
		r := s.receive(0, 1, 2)
		s.ack(dispatch.Retry, r[:2]...)
		s.ack(dispatch.Done, r[2])
		s.put("a a c -a")
		s.compact()
		time.Sleep(time.Minute)
		require.NotZero(t, s.now().Pins.To)
		n, err := s.consumers().Redrive(t.Context(), s.queue, []record.Offset{0, 1})
		require.NoError(t, err)
		require.EqualValues(t, 1, n)
		s.ack(dispatch.Done, s.receive(1, 5)...)
		q, lag := s.stateOf(s.queue)
		require.Zero(t, lag)
		require.EqualValues(t, 1, q.Skipped, "the retry counts, but no hole behind an expired tombstone")
	})
}

func TestATrimInsideAHole(t *testing.T) {
	t.Parallel()
	withSparseTopic(t, 1, record.TopicConfig{}, func(t *testing.T, s *sparseTopic) {
		s.put("a b a a a a c a a -a")
		s.compact()
		s.expire()
		for _, before := range []record.Offset{0, 3, 4, 6, 8, 10} {
			require.NoError(t, s.leader().r.TrimTopic(t.Context(), "k", 0, before))
			s.leader().packAll()
			topics := s.leader().r.Topics()
			for at := range record.Offset(10) {
				_, end, err := topics.Records.Probe(s.now(), at)
				if at < before {
					require.Equal(t, &commitlog.OutOfRangeError{Offset: uint64(at), Lowest: uint64(before), Next: 10}, err)
					continue
				}
				require.NoError(t, err, "%d after a trim at %d", at, before)
				require.Equal(t, []record.Offset{1, 0, 6, 6, 6, 6, 0, 10, 10, 10}[at], end)
			}
		}
	})
}

func TestAMissingPackIsNoHole(t *testing.T) {
	t.Parallel()
	for _, lost := range []func(manifest.Run) manifest.File{
		func(r manifest.Run) manifest.File { return r.Index },
		func(r manifest.Run) manifest.File { return r.Packs[0] },
	} {
		withSparseTopic(t, 1, record.TopicConfig{}, func(t *testing.T, s *sparseTopic) {
			_, err := s.appendGroup(keyedPart("k", "a", "v", nil), keyedPart("k", "b", "v", nil), keyedPart("k", "a", "", nil))
			require.NoError(t, err)
			s.compact()
			n := s.leader()
			require.NoError(t, n.fs.Remove(n.r.Topics().Packs.Path(lost(n.r.Topics().View().Runs[0]))))
			s.restartLeader()
			for at := range record.Offset(3) {
				_, end, err := n.r.Topics().Records.Probe(s.now(), at)
				require.Error(t, err)
				require.NotErrorAs(t, err, new(*commitlog.OutOfRangeError))
				require.Zero(t, end)
			}
		})
	}
}

func TestTheDefaultTopicIsCompactedAcrossFormats(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := &sparseTopic{cluster: boot(t, 1, inFormat1), name: record.DefaultTopic, cursor: record.Consumer{Topic: record.DefaultTopic, Name: "c"}}
		r := s.leader().r
		_, err := s.leader().submitAndWait(replica.WithRecords(replica.Batch{Count: 4}, replica.Framed(keyedRecord("a", "v"), keyedRecord("b", "v"), keyedRecord("a", "v"), keyedRecord("a", "v"))))
		require.NoError(t, err)
		require.NoError(t, r.SwitchTo(entry.FormatTopics))
		require.NoError(t, r.CreateTopic(t.Context(), "other", record.TopicConfig{}, 0))
		s.put("a c")
		require.NoError(t, r.Upgrade(t.Context()))
		done := s.next("", 0)
		require.NoError(t, r.UpdateTopic(t.Context(), s.name, record.TopicConfig{Keys: record.KeysNewest}, record.SetsKeys))
		s.put("a")
		s.compact()
		s.restartLeader()
		require.Equal(t, "[1 5 6]", fmt.Sprint(s.leader().storedOffsets(s.name)))
		done = s.next(done, 1)
		require.NoError(t, s.leader().r.TrimTopic(t.Context(), s.name, 0, 2))
		s.next(done, 5, 6)
	})
}
