package retention

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// settingsOf returns settings in which every limit is n.
func settingsOf(n int64) *Settings {
	return &Settings{Limits: Limits{Age: time.Duration(n), Bytes: n}, Topics: map[uint64]record.TopicConfig{TopicKey("audit"): {RetainAge: time.Duration(n), RetainSize: n}}}
}

func TestALeaderDeletesNoMoreThanAMajorityWould(t *testing.T) {
	const silent, old = -1, -2
	for name, c := range map[string]struct {
		own    int64
		others []int64
		want   int64
	}{
		"alone":                           {5, nil, 5},
		"all agree":                       {5, []int64{5, 5}, 5},
		"the leader missed an increase":   {5, []int64{9, 9}, 9},
		"the leader missed a removal":     {5, []int64{0, 0}, 0},
		"a follower missed an increase":   {9, []int64{5, 9}, 9},
		"only the leader got an increase": {9, []int64{5, 5}, 9},
		"only the leader has no limit":    {0, []int64{5, 5}, 0},
		"a follower missed a decrease":    {5, []int64{5, 9}, 5},
		"all differ":                      {5, []int64{9, 7}, 7},
		"one is down":                     {5, []int64{silent, 5}, 5},
		"one is down, one differs":        {5, []int64{silent, 9}, 9},
		"none has reported":               {5, []int64{silent, silent}, 0},
		"older versions":                  {5, []int64{old, old}, 5},
		"two of five":                     {5, []int64{5, 9, 9, silent}, 9},
		"two of four":                     {5, []int64{5, 9, 9}, 9},
	} {
		var reports Reports
		voters := []string{"leader"}
		reports.Note("no voter", settingsOf(1))
		for i, n := range c.others {
			id := string(rune('a' + i))
			voters = append(voters, id)
			if n == old {
				reports.Note(id, nil)
			} else if n != silent {
				reports.Note(id, settingsOf(n))
			}
		}
		a := reports.Agreement("leader", settingsOf(c.own), voters)
		require.Equal(t, settingsOf(c.want).Limits, a.Limits(), name)
		require.Equal(t, settingsOf(c.want).Topics[TopicKey("audit")], a.Topic("audit"), name)
		require.Zero(t, a.Topic("Audit"), name)
	}
}

func TestReportsGrowStale(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var reports Reports
		agreement := func() Agreement { return reports.Agreement("a", settingsOf(5), []string{"a", "b", "c"}) }
		require.True(t, reports.Note("b", settingsOf(5)))
		require.False(t, reports.Note("b", settingsOf(5)))
		require.Empty(t, agreement().Differing)
		require.True(t, reports.Note("b", settingsOf(4)))
		require.Equal(t, []string{"b"}, agreement().Differing)

		time.Sleep(maxReadingAge + time.Second)
		require.Zero(t, agreement().Limits())
		require.True(t, reports.Note("b", settingsOf(4)))
	})
}

func TestOneMajorityMustAcceptBothTheClustersLimitAndTheTopic(t *testing.T) {
	blocks := map[uint64]record.TopicConfig{TopicKey("audit"): {RetainAge: time.Hour}}
	limits := Limits{Age: time.Minute, Bytes: 5}
	for third, want := range map[Limits]bool{
		limits:                       true,
		{Age: time.Second, Bytes: 4}: true,
		{}:                           false,
		{Age: time.Minute}:           false,
		{Bytes: 5}:                   false,
		{Age: time.Hour, Bytes: 5}:   false,
		{Age: time.Minute, Bytes: 6}: false,
	} {
		var reports Reports
		reports.Note("b", &Settings{Limits: limits, Topics: blocks})
		reports.Note("c", &Settings{Limits: third})
		a := reports.Agreement("a", &Settings{Limits: limits}, []string{"a", "b", "c"})
		require.Equal(t, limits, a.Limits())
		require.Equal(t, want, a.CanExpire("audit", record.TopicConfig{}), third)
		require.Equal(t, want, a.SharesTopics(), third)
		require.True(t, a.CanExpire("other", record.TopicConfig{}), third)
		require.True(t, a.CanExpire("audit", record.TopicConfig{RetainAge: time.Second}), "the cluster's limits do not apply")
	}
}
