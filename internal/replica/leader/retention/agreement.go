package retention

import (
	"cmp"
	"hash/fnv"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxReadingAge is how old a report of another node's settings may be.
const maxReadingAge = 10 * time.Second

// Settings are the parts of one node's configuration that delete records. They are immutable.
type Settings struct {
	Limits
	// Topics holds the configuration's topic blocks that set anything, by TopicKey.
	Topics map[uint64]record.TopicConfig
}

// TopicKey returns the key of a topic in Settings. The key is a hash, to hide the name from callers that may not list
// the topic. All partitions of a topic have the same key.
func TopicKey(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(record.BaseTopic(name)))
	return h.Sum64()
}

func (s *Settings) equals(o *Settings) bool {
	if s == nil || o == nil {
		return s == o
	}
	return s.Limits == o.Limits && maps.Equal(s.Topics, o.Topics)
}

// Reports are the newest settings that the other nodes have reported. The zero value has none.
type Reports struct {
	mu   sync.Mutex
	byID map[string]report // guarded by mu
}

type report struct {
	settings *Settings
	received time.Time
}

func (r report) isStale() bool { return time.Since(r.received) > maxReadingAge }

// Note records the settings of a node, and reports whether they are new or have changed. s is nil if the node runs a
// version of logd that does not report its settings.
func (r *Reports) Note(id string, s *Settings) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byID == nil {
		r.byID = make(map[string]report)
	}
	maps.DeleteFunc(r.byID, func(_ string, prev report) bool { return prev.isStale() })
	prev, known := r.byID[id]
	r.byID[id] = report{s, time.Now()}
	return !known || !prev.settings.equals(s)
}

// Agreement compares the leader's settings with those that the voters have reported. self is the leader's id, and own
// has its settings. A voter whose version of logd reports no settings counts as agreeing with the leader.
func (r *Reports) Agreement(self string, own *Settings, voters []string) Agreement {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := Agreement{own: own, majority: election.Quorum(len(voters))}
	for _, id := range voters {
		switch got, known := r.byID[id]; {
		case id == self:
			a.all = append(a.all, own)
		case known && !got.isStale():
			s := cmp.Or(got.settings, own)
			a.all = append(a.all, s)
			if !s.equals(own) {
				a.Differing = append(a.Differing, id)
			}
		}
	}
	return a
}

// Agreement limits a leader to deleting what both it and a majority of voters would delete. It guards against a node
// that has missed a change of the configuration.
type Agreement struct {
	Differing []string // the voters whose settings are not the leader's

	own      *Settings
	all      []*Settings // the settings of the voters that have reported, and of the leader
	majority int
}

// Limits returns the limits that the leader may apply.
func (a Agreement) Limits() Limits {
	return Limits{
		Age:   time.Duration(a.agreed(func(s *Settings) int64 { return int64(s.Age) })),
		Bytes: a.agreed(func(s *Settings) int64 { return s.Bytes }),
	}
}

// Topic returns the settings that the leader may give a topic from its topic block. A setting is zero unless the blocks
// of the leader and of a majority of voters set it.
func (a Agreement) Topic(name string) record.TopicConfig {
	key := TopicKey(name)
	return record.TopicConfig{
		RetainAge:     time.Duration(a.agreed(func(s *Settings) int64 { return int64(s.Topics[key].RetainAge) })),
		RetainSize:    a.agreed(func(s *Settings) int64 { return s.Topics[key].RetainSize }),
		TombstoneAge:  time.Duration(a.agreed(func(s *Settings) int64 { return int64(s.Topics[key].TombstoneAge) })),
		Keys:          keyLimits[a.agreed(func(s *Settings) int64 { return int64(slices.Index(keyLimits, s.Topics[key].Keys)) })],
		AppendOnly:    a.own.Topics[key].AppendOnly && a.hasMajority(func(s *Settings) bool { return s.Topics[key].AppendOnly }),
		CompactionLag: time.Duration(a.agreed(func(s *Settings) int64 { return int64(s.Topics[key].CompactionLag) })),
		Partitions:    a.partitions(key),
	}
}

// partitions returns the number of partitions in the leader's topic block, if a majority of voters asks for at least as
// many. Otherwise it returns 0.
func (a Agreement) partitions(key uint64) uint32 {
	own := a.own.Topics[key].Partitions
	if !a.hasMajority(func(s *Settings) bool { return s.Topics[key].Partitions >= own }) {
		return 0
	}
	return own
}

func (a Agreement) hasMajority(agrees func(*Settings) bool) bool {
	agreeing := 0
	for _, s := range a.all {
		if agrees(s) {
			agreeing++
		}
	}
	return agreeing >= a.majority
}

// keyLimits numbers the modes of keys so that agreed can treat them as limits: 0 is "not set", and a higher number
// keeps more records.
var keyLimits = []record.KeyMode{record.NoKeys, record.KeysNewest, record.KeysHistory}

// KeepsMore reports whether a topic block may keep records that the topic's current configuration deletes.
func KeepsMore(block, current record.TopicConfig) bool {
	if block.AppendOnly && (current.RetainSize > 0 || current.Keys == record.KeysNewest) {
		return true
	}
	return current.RaisedBy(block) != 0 || block.HasOwnRetention() && !current.HasOwnRetention() || block.KeepUnfinished && !current.KeepUnfinished
}

// CanExpire reports whether the leader may delete records of a topic under its current configuration. A voter agrees unless its
// topic block keeps more, and a majority must agree.
func (a Agreement) CanExpire(name string, current record.TopicConfig) bool {
	key := TopicKey(name)
	agrees := func(s *Settings) bool { return !KeepsMore(s.Topics[key], current) }
	if current.HasOwnRetention() {
		return a.hasMajority(agrees)
	}
	return a.hasMajorityWithLimits(agrees)
}

// AcceptsLag reports whether the leader and a majority have no topic block with a longer compaction_lag.
func (a Agreement) AcceptsLag(name string, lag time.Duration) bool {
	key := TopicKey(name)
	accepts := func(s *Settings) bool { return s.Topics[key].CompactionLag <= lag }
	return accepts(a.own) && a.hasMajority(accepts)
}

// SharesTopics reports whether a majority has the leader's blocks for all topics, and accepts its limits.
func (a Agreement) SharesTopics() bool {
	return a.hasMajorityWithLimits(func(s *Settings) bool { return maps.Equal(s.Topics, a.own.Topics) })
}

// hasMajorityWithLimits reports whether, for each of the cluster's limits, a majority of voters both accepts that limit
// and satisfies agrees. Two separate majorities would not do. Say that A leads, B has a longer age for the cluster, and
// C has a block that keeps the topic. A and C accept the age, and A and B have no such block, but only A would delete
// the records.
func (a Agreement) hasMajorityWithLimits(agrees func(*Settings) bool) bool {
	limits := a.Limits()
	accepts := func(own, agreed int64) bool { return agreed == 0 || 0 < own && own <= agreed }
	forAge := a.hasMajority(func(s *Settings) bool { return accepts(int64(s.Age), int64(limits.Age)) && agrees(s) })
	forSize := a.hasMajority(func(s *Settings) bool { return accepts(s.Bytes, limits.Bytes) && agrees(s) })
	return forAge && forSize
}

// agreed returns the strictest limit that a majority accepts, or the leader's own if that is milder. 0 is no limit.
//
// For example, three voters keep 1, 7 and 30 days. A majority would delete what is older than 7 days, so the first two
// apply 7 days when they lead. The third applies its own 30 days.
func (a Agreement) agreed(limitOf func(*Settings) int64) int64 {
	var limits []int64
	for _, s := range a.all {
		if n := limitOf(s); n > 0 {
			limits = append(limits, n)
		}
	}
	own := limitOf(a.own)
	if own <= 0 || len(limits) < a.majority {
		return 0
	}
	slices.Sort(limits)
	return max(own, limits[a.majority-1])
}
