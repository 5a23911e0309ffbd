package coordinator

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

func randomTopics(rng *rand.Rand, members int) (topics []topic) {
	for id := range rng.Uint64N(5) {
		subscribers := rng.Perm(members)[:1+rng.IntN(members)]
		slices.Sort(subscribers)
		topics = append(topics, topic{id, 1 + rng.IntN(12), subscribers})
	}
	return topics
}

// G10.
func TestAssignorsGiveEachPartitionToOneSubscriberAndThenRest(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		members := 1 + rng.IntN(6)
		previous := assignRanges(randomTopics(rng, members), make([]entry.Partitions, members))
		topics := randomTopics(rng, members)
		for name, assign := range assignors {
			targets := assign(topics, previous)
			count := 0
			var narrowed []topic
			for _, x := range topics {
				var owners []int
				for index := range uint32(x.partitions) {
					owner := slices.IndexFunc(targets, func(s entry.Partitions) bool { return s.Has(entry.Partition{Topic: x.id, Index: index}) })
					require.Contains(t, x.subscribers, owner)
					hasTwoFewer := func(m int) bool { return len(targets[m])+1 < len(targets[owner]) }
					require.False(t, name == uniformAssignor && slices.ContainsFunc(x.subscribers, hasTwoFewer))
					owners = append(owners, owner)
				}
				count += x.partitions
				x.subscribers = slices.DeleteFunc(slices.Clone(x.subscribers), func(m int) bool { return !slices.Contains(owners, m) && m%2 == 0 })
				narrowed = append(narrowed, x)
			}
			require.Len(t, slices.Concat(targets...), count)
			require.Equal(t, targets, assign(topics, targets), name)
			require.Equal(t, targets, assign(narrowed, targets), name)
		}
	}
}

func TestUniformMovesOnlyTheNewcomersShareAndSplitsEachTopic(t *testing.T) {
	var targets []entry.Partitions
	var members []int
	for m := range 30 {
		members = append(members, m)
		next := assignUniformly([]topic{{1, 80, members}, {2, 20, members}}, append(targets, nil))
		for old := range m {
			require.Empty(t, next[old].Without(targets[old]))
		}
		require.Len(t, next[m], 100/len(members))
		if m == 1 {
			require.Equal(t, 40, slices.IndexFunc(next[m], func(p entry.Partition) bool { return p.Topic == 2 }))
		}
		targets = next
	}
}

func requireWholeMatch(t *testing.T, pattern, name string) {
	isMatch, err := compilePattern(pattern)
	if err != nil {
		require.ErrorIs(t, err, kerr.InvalidRegularExpression)
		return
	}
	plain := regexp.MustCompile(pattern)
	plain.Longest()
	require.Equal(t, slices.Equal(plain.FindStringIndex(name), []int{0, len(name)}), isMatch(name), "%q on %q", pattern, name)
}

func TestPatternsMatchWholeNames(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 2))
	terms := []string{"a", "b", "ab", ".", "*", "?", "|", "(", ")", "^", "$", `\Q`, `\`, "{2}", "(?i)"}
	for range 2000 {
		pattern := ""
		for range 1 + rng.IntN(5) {
			pattern += terms[rng.IntN(len(terms))]
		}
		requireWholeMatch(t, pattern, terms[rng.IntN(3)])
	}
}

func FuzzPattern(f *testing.F) {
	f.Add("(^orders.*)|(^us$)", "orders.eu")
	f.Fuzz(requireWholeMatch)
}
