package replica_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// reminders is a topic with keys whose scheduled jobs become pinned after a second. Only erasures and floors cause flushes.
type reminders struct{ *sparseTopic }

func withReminders(t *testing.T, nodes, format int, keys record.KeyMode, test func(*testing.T, reminders)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, nodes, func(cfg *replica.Config) {
			cfg.FirstFormat = format
			cfg.FlushAge = time.Hour
			cfg.FormatOf = func(context.Context, string) (uint32, error) { return replica.Format, nil }
		})
		s := reminders{&sparseTopic{cluster: c, name: "k", queue: record.Consumer{Topic: "k", Name: "q", Queue: true}}}
		config := record.TopicConfig{Keys: keys, KeepUnfinished: true, RetainAge: time.Second, RetainSize: 1 << 30}
		require.NoError(t, s.leader().r.CreateTopic(t.Context(), "k", config, 0))
		s.receive()
		test(t, s)
	})
}

func (s reminders) schedule(keys string) {
	for key := range strings.FieldsSeq(keys) {
		part := keyedPart(s.name, key, fmt.Sprintf("<job %d>", s.now().Next), nil)
		part.Schedule(record.DueAt(time.Now().Add(24 * time.Hour)))
		_, err := s.appendGroup(part, keyedPart("other", "x", "v", nil))
		require.NoError(s.t, err)
	}
}

// pin lets the queue pass all tombstones, and waits until no record is readable.
func (s reminders) pin() {
	s.t.Helper()
	s.receive()
	s.eventually(func() bool { return !new(s.now()).HasRecords() }, "the floor at the end")
}

func (s reminders) find(key string) (offsets []record.Offset, err error) {
	for page := (dispatch.JobPage{More: true}); page.More && err == nil; {
		page, err = s.consumers().Find(s.t.Context(), s.queue, dispatch.JobQuery{Key: []byte(key), From: page.Next, Limit: 2})
		for _, j := range page.Jobs {
			offsets = append(offsets, j.Offset)
		}
	}
	return offsets, err
}

func (s reminders) requireFound(key string, want ...record.Offset) {
	s.t.Helper()
	s.eventually(func() bool {
		got, err := s.find(key)
		if err == nil {
			require.Equal(s.t, want, got, key)
		}
		return err == nil
	}, "the index")
}

// requireRows waits until just these jobs are scheduled. Each node must have their records.
func (s reminders) requireRows(want ...record.Offset) {
	s.t.Helper()
	s.eventually(func() bool {
		q, _ := s.stateOf(s.queue)
		var got []record.Offset
		for j := range q.Jobs.Rows(jobs.Scheduled, 0) {
			got = append(got, j.Offset)
		}
		return slices.Equal(want, got)
	}, "the jobs %v", want)
	s.awaitRest()
	for _, n := range s.up() {
		topic, err := n.r.Topics().Find(s.name)
		require.NoError(s.t, err)
		for _, offset := range want {
			batches, err := n.r.Topics().Records.Read(topic.WithPins(), offset, 0, func(n int) []byte { return make([]byte, n) })
			require.NoError(s.t, err)
			require.Contains(s.t, string(batches[0].Records), fmt.Sprintf("<job %d>", offset))
		}
	}
}

func TestPinnedJobsEndWithTheirKey(t *testing.T) {
	t.Parallel()
	withReminders(t, 3, replica.Format, record.KeysHistory, func(t *testing.T, s reminders) {
		s.schedule("ann bob ann cy ann")
		s.pin()
		s.restartLeader()
		for range 2 { // in the log, and in packs
			s.requireFound("ann", 0, 2, 4)
			histories{"ann": nil}.requireOn(s.cluster, s.name)
			_, err := s.appendGroup(keyedPart(s.name, "ann", "v", &record.KeyCondition{Expect: record.ExpectOffset, Offset: 4}))
			require.ErrorAs(t, err, new(apierr.KeyConflict))
			s.compact()
		}
		s.put("-ann")
		s.schedule("ann")
		s.compact()
		s.requireRows(1, 3, 6)

		s.put("-bob")
		s.pin() // retention must get a flush and a pass by itself
		s.requireRows(3, 6)
		s.put("-ann -cy")
		s.pin()
		s.requireRows()
		require.Zero(t, s.now().Pins)
	})
}

func TestPinnedJobsFromFormat3AreIndexedAfterTheSwitch(t *testing.T) {
	t.Parallel()
	withReminders(t, 3, entry.FormatTables, record.KeysHistory, func(t *testing.T, s reminders) {
		s.schedule("ann bob")
		s.requireFound("ann", 0)
		s.pin()
		s.compact()
		require.Zero(t, s.leader().r.Topics().View().Runs[0].Keys, "a released node would refuse a key file")
		s.put("fresh") // it stops the floor, so the next key file has rows of records that are pinned later
		s.schedule("bob")
		s.compact()
		s.ack(dispatch.Done, s.receive(2)...)
		s.pin()
		s.put("-ann")
		s.compact()
		s.requireRows(0, 1, 3)

		require.NoError(t, s.leader().r.Upgrade(t.Context()))
		require.False(t, s.leader().r.Topics().Keys.IsIndexing(new(s.now())), "reads by key go on")
		s.pin()
		s.requireRows(1, 3)
		s.requireFound("bob", 1, 3)
	})
}

func TestPinnedJobsAreIndexedLateAndAfterALoss(t *testing.T) {
	t.Parallel()
	withReminders(t, 1, replica.Format, record.NoKeys, func(t *testing.T, s reminders) {
		n := s.leader()
		s.schedule("ann bob")
		s.pin()
		_, err := s.find("ann")
		require.ErrorIs(t, err, catalog.ErrNoKeys)
		require.NoError(t, n.r.DeleteTopic(t.Context(), "other", 0)) // its purge packs the log
		s.eventually(func() bool { return len(n.r.Topics().View().Runs) > 0 }, "a flush")
		require.NoError(t, n.r.UpdateTopic(t.Context(), s.name, record.TopicConfig{Keys: record.KeysHistory}, record.SetsKeys))
		s.requireFound("ann", 0)

		file := n.r.Topics().View().Runs[0].Keys
		require.NoError(t, n.stop())
		require.NoError(t, n.fs.Remove("data/packs/"+pack.Name(file)))
		n.start()
		s.requireFound("bob", 1)
	})
}

// The switch comes at a random moment of the packer's work. Before it, tombstones only cause passes.
func TestPinnedJobsFollowAModelAcrossTheSwitch(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for seed := range uint64(3) {
		withReminders(t, 3, entry.FormatTables, record.KeysHistory, func(t *testing.T, s reminders) {
			random := rand.New(rand.NewPCG(seed, 1))
			want := histories{}
			const switchStep = 25
			for step := range 2 * switchStep {
				if step == switchStep {
					require.NoError(t, s.leader().r.Upgrade(t.Context()))
				}
				key := fmt.Sprint("key", random.IntN(6))
				switch action := random.IntN(12); {
				case action == 0:
					s.restartLeader()
				case action == 1 && s.now().Next > 0:
					s.compact()
				case action < 4 && step < switchStep:
					s.put("-absent")
				case action < 4:
					s.put("-" + key)
					want[key] = nil
				default:
					want[key] = append(want[key], s.now().Next)
					s.schedule(key)
				}
				s.receive()
				time.Sleep(time.Duration(random.IntN(700)) * time.Millisecond)
			}
			time.Sleep(startEnded) // a leader that was elected before the switch holds every start
			s.pin()
			var all []record.Offset
			for key, offsets := range want {
				s.requireFound(key, offsets...)
				all = append(all, offsets...)
			}
			slices.Sort(all)
			s.requireRows(all...)
		})
	}
}

func TestPinnedAndFreshJobsOfALargeKeyAreFoundAcrossAFailover(t *testing.T) {
	t.Parallel()
	withReminders(t, 3, replica.Format, record.KeysHistory, func(t *testing.T, s reminders) {
		const key = "\x00\xff"
		s.schedule(key)
		s.pin()
		s.put("fresh")
		part := record.Part{Topic: s.name, Count: 1000, Records: replica.Framed(slices.Repeat([]string{keyedRecord(key, "v")}, 1000)...)}
		for i := range 10 {
			_, err := s.leader().submitAndWait(replica.Batch{Parts: []record.Part{part}, Count: part.Count, Timestamp: time.Now().UnixNano()})
			require.NoError(t, err)
			if i == 5 {
				s.compact()
			}
		}
		var moved uint64
		for page := (dispatch.JobPage{More: true}); page.More; {
			var err error
			page, err = s.consumers().Find(t.Context(), s.queue, dispatch.JobQuery{Key: []byte(key), From: page.Next, Limit: 500})
			require.NoError(t, err)
			if moved == 3000 {
				s.restartLeader()
			}
			var offsets []record.Offset
			for _, j := range page.Jobs {
				offsets = append(offsets, j.Offset)
			}
			n, err := s.consumers().Move(t.Context(), s.queue, offsets, dispatch.Move{Delay: time.Hour})
			require.NoError(t, err)
			moved += n
		}
		require.EqualValues(t, 10_001, moved)
		s.receive(1)
	})
}
