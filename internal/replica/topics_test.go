package replica_test

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func forTopic(name, text string) replica.Batch {
	return replica.Batch{Count: 1, Timestamp: time.Now().UnixNano(), Parts: []record.Part{{Topic: name, Count: 1, Records: replica.Framed(text)}}}
}

// submitPart submits a batch of one part to the leader, and returns the part's result.
func (s *retentionSim) submitPart(b replica.Batch) replica.PartResult {
	p, err := s.leader().r.Submit(b)
	require.NoError(s.t, err)
	res, err := p.Result()
	require.NoError(s.t, err)
	return res.Parts[0]
}

// requireRange checks the range of a topic on every node.
func (s *retentionSim) requireRange(name string, lowest, next record.Offset) {
	s.t.Helper()
	s.awaitEqual()
	for _, n := range s.up() {
		topic, err := n.r.Topics().Find(name)
		require.NoError(s.t, err)
		got, err := n.r.Topics().Records.Lowest(topic)
		require.NoError(s.t, err)
		require.Equal(s.t, []record.Offset{lowest, next}, []record.Offset{got, topic.Next}, "%s on %s", name, n.id)
	}
}

// I32: a new leader that is still storing its first entry may not know its predecessor's last request ids.
func TestOnlyALeaderThatAppliedItsTermRecallsKeys(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		b := forTopic("a", "x")
		b.Parts[0].Key = record.Key{1}
		output := replica.WithKey(b, record.Key{1})
		output.Parts[0].Done = &record.Mark{Consumer: record.Consumer{Topic: "a", Name: "c"}, Action: record.Done}
		var watching atomic.Bool
		early := make(chan error, 100)
		c := newCluster(t, nil)
		c.onOpen = func(_ string, r *replica.Replica) {
			r.BeforeStoring(func() {
				if watching.Load() {
					_, err := r.Submit(output)
					early <- err
				}
			})
		}
		c.boot(3)
		first := c.leader()
		p, err := first.r.Submit(b)
		require.NoError(t, err)
		<-p.Done()
		c.awaitEqual()
		require.NoError(t, first.stop())
		watching.Store(true)
		next := c.leader()
		watching.Store(false)
		require.ErrorIs(t, <-early, apierr.Draining{})

		for _, n := range c.up() {
			p, err := n.r.Submit(output)
			if n != next {
				require.ErrorAs(t, err, new(*replica.NotLeaderError))
				continue
			}
			require.NoError(t, err)
			res, err := p.Result()
			require.NoError(t, err)
			require.Equal(t, []replica.PartResult{{Duplicate: true}}, res.Parts)
		}
	})
}

// I30.
func TestTheLeadersLimitsAreInForce(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		r := s.leader().r
		r.SetTopicLimits(replica.TopicLimits{Max: 1})
		time.Sleep(2 * time.Second) // the leader replicates its limits every second
		require.NoError(s.t, r.CreateTopic(s.t.Context(), "a", record.TopicConfig{}, 0))
		require.ErrorContains(s.t, s.submitPart(forTopic("b", "x")).Err, "topics.max")
		r.SetTopicLimits(replica.TopicLimits{Max: 2})
		s.eventually(func() bool { return s.submitPart(forTopic("b", "x")).Err == nil }, "the new limit applies")
		s.requireRange("b", 0, 1)
		require.NoError(s.t, r.Transfer(s.t.Context(), ""))
		require.NoError(s.t, s.submitPart(forTopic("c", "x")).Err, "a new leader's limits apply at once")
	})
}

func TestEachTopicKeepsRecordsForItsAge(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{Age: time.Minute}, nil, func(s *retentionSim) {
		r, ctx := s.leader().r, s.t.Context()
		require.NoError(s.t, r.CreateTopic(ctx, "short", record.TopicConfig{RetainAge: 20 * time.Second}, 0))
		require.NoError(s.t, r.CreateTopic(ctx, "long", record.TopicConfig{RetainAge: 100 * time.Second}, 0))
		for _, name := range []string{"short", "long", "plain"} {
			require.NoError(s.t, s.submitPart(forTopic(name, "x")).Err)
		}
		time.Sleep(30 * time.Second)
		require.NoError(s.t, r.UpdateTopic(ctx, "short", record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
		s.requireRange("short", 1, 1)
		s.requireRange("plain", 0, 1)
		time.Sleep(40 * time.Second)
		s.requireRange("plain", 1, 1)
		s.requireRange("long", 0, 1)
		time.Sleep(40 * time.Second)
		s.requireRange("long", 1, 1)
		require.Equal(s.t, r.Log().Visible(), r.Log().Start().Offset, "a topic without records holds no disk space")
	})
}

// Retention pauses for a hundredth of its period after each step. A step that it may not take does not count.
func TestRetentionResumesOnceItsAgeIsNotOutdated(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	var isOver atomic.Bool
	outdated := func(cfg *replica.Config) {
		cfg.OutdatedTopics = func() map[string]record.TopicConfig {
			if isOver.Load() {
				return nil
			}
			return map[string]record.TopicConfig{"plain": {}}
		}
	}
	const age = 30 * time.Minute
	withRetention(t, 1, replica.Retain{Age: age}, outdated, func(s *retentionSim) {
		require.NoError(s.t, s.leader().r.CreateTopic(s.t.Context(), "plain", record.TopicConfig{}, 0))
		require.NoError(s.t, s.submitPart(forTopic("plain", "x")).Err)
		time.Sleep(age + 5*time.Second)
		s.requireRange("plain", 0, 1)
		isOver.Store(true)
		time.Sleep(5 * time.Second)
		s.requireRange("plain", 1, 1)
	})
}

func TestAnOutdatedAgeDeletesNothing(t *testing.T) {
	t.Parallel()
	var isOver atomic.Bool
	outdated := func(cfg *replica.Config) {
		cfg.OutdatedTopics = func() map[string]record.TopicConfig {
			if isOver.Load() {
				return nil
			}
			return map[string]record.TopicConfig{"plain": {}, "raised": {RetainAge: 20 * time.Second}}
		}
	}
	withRetention(t, 1, replica.Retain{Age: 10 * time.Second}, outdated, func(s *retentionSim) {
		r, ctx := s.leader().r, s.t.Context()
		for name, age := range map[string]time.Duration{"raised": 20 * time.Second, "other": 30 * time.Second, "plain": 0} {
			require.NoError(s.t, r.CreateTopic(ctx, name, record.TopicConfig{RetainAge: age}, 0))
			require.NoError(s.t, s.submitPart(forTopic(name, "x")).Err)
		}
		time.Sleep(time.Minute)
		s.requireRange("other", 1, 1)
		s.requireRange("plain", 0, 1)
		require.NoError(s.t, r.UpdateTopic(ctx, "raised", record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
		isOver.Store(true)
		time.Sleep(time.Minute)
		s.requireRange("plain", 1, 1)
		s.requireRange("raised", 0, 1)
	})
}

func TestAResentPartOfADeletedTopicIsNotReportedAsRefused(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{Bytes: 1}, nil, func(s *retentionSim) {
		r, ctx := s.leader().r, s.t.Context()
		require.NoError(s.t, r.CreateTopic(ctx, "audit", record.TopicConfig{RetainAge: time.Hour}, 0))
		first := forTopic("audit", "x")
		first.Producer = [16]byte{77}
		require.NoError(s.t, s.submitPart(first).Err)
		require.Equal(s.t, replica.PartResult{Duplicate: true, Resent: true}, s.submitPart(first))
		for range 100 {
			require.NoError(s.t, s.submitPart(forTopic("bulk", strings.Repeat("x", 500))).Err)
			synctest.Wait() // the log can start only at a checkpoint, so each must be taken when it is due
		}
		time.Sleep(30 * time.Second)
		s.requireRange("audit", 0, 1)
		require.NoError(s.t, r.DeleteTopic(ctx, "audit", 0))
		s.eventually(func() bool { return r.Log().Stats().Segments < 8 }, "the deleted topic's segments are removed")
		if again := s.submitPart(first); !again.Duplicate {
			require.ErrorIs(s.t, again.Err, apierr.OutcomeUnknown{}, "an appended part is never reported as refused")
		}
	})
}

func TestMergedBatchesKeepTheirTopicsAndOffsets(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		r := s.leader().r
		names := strings.Split(strings.Repeat("aaabb", 40), "")
		var pending []*replica.PendingBatch
		for i, name := range names {
			p, err := r.Submit(forTopic(name, strconv.Itoa(i)))
			require.NoError(s.t, err)
			pending = append(pending, p)
		}
		for i, p := range pending {
			res, err := p.Result()
			require.NoError(s.t, err)
			topic, err := r.Topics().Find(names[i])
			require.NoError(s.t, err)
			got, err := r.Topics().Records.Read(topic, res.Parts[0].Offset, 1, nil)
			require.NoError(s.t, err)
			at := uint64(res.Parts[0].Offset - got[0].First)
			require.Equal(s.t, replica.Framed(strconv.Itoa(i)), record.Slice(got[0].Records, at, at+1))
		}
		require.Less(s.t, r.Log().Stats().OffsetBatches, uint64(len(names)))
	})
}

// I29.
func TestANodeThatJoinsDuringTheFormatCheckIsCheckedToo(t *testing.T) {
	t.Parallel()
	const old = "old.0000000a"
	conf := func(cfg *replica.Config) {
		cfg.FormatOf = func(_ context.Context, id string) (uint32, error) {
			if id == old {
				return replica.OldestFormat, nil
			}
			time.Sleep(time.Second)
			return replica.Format, nil
		}
	}
	withRetention(t, 1, replica.Retain{}, beforeTheSwitch(conf), func(s *retentionSim) {
		r, ctx := s.leader().r, s.t.Context()
		upgraded := make(chan error, 1)
		go func() { upgraded <- r.Upgrade(ctx) }()
		time.Sleep(time.Second / 2)
		require.NoError(s.t, r.AddNonvoter(ctx, old))
		require.Equal(s.t, &replica.FormatError{Format: replica.Format, Old: []string{old}}, <-upgraded)
	})
}
