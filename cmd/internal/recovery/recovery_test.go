package recovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
)

const former = "11111111-0000-4000-8000-000000000001"

// The operator trusts the label "has the most". If a survivor with a shorter log gets that label, logd recover loses
// records without a warning.
func TestAnIntactSurvivorIsBestOnlyIfItsLogIsAsLong(t *testing.T) {
	self := inspect.Listing{DataDir: "a", Cluster: former, NextStart: inspect.NextStart{Last: 10, Refused: "a bit"}}
	for last, wantLabel := range map[uint64]string{9: "", 10: "has the most", 11: "has the most"} {
		intact := inspect.Listing{DataDir: "b", Cluster: former, NextStart: inspect.NextStart{Last: last}}
		found, _ := compareSurvivors(&datadir.Task{Former: former}, self, []inspect.Listing{intact})
		require.Equal(t, wantLabel, found[1].Says, last)
	}
}

func TestRecoverWarnsOfACorruptSurvivorThatMayBeLonger(t *testing.T) {
	self := inspect.Listing{DataDir: "a", Cluster: former, NextStart: inspect.NextStart{Last: 10}}
	for last, wantLabel := range map[uint64]string{0: "", 9: "has the most", 10: "has the most", 11: ""} {
		damaged := inspect.Listing{DataDir: "b", Cluster: former, NextStart: inspect.NextStart{Last: last, Refused: "a bit"}}
		found, behind := compareSurvivors(&datadir.Task{Former: former}, self, []inspect.Listing{damaged})
		require.Equal(t, wantLabel, found[0].Says, last)
		require.Equal(t, wantLabel == "", behind, last)
	}
}

func TestRetentionCommandsLeaveAppendOnlyAlone(t *testing.T) {
	s := &offline.Salvage{Suspended: map[string]record.TopicConfig{"a": {AppendOnly: true, RetainAge: time.Hour}, "b": {AppendOnly: true}}}
	require.Equal(t, []string{
		"logd topic set -retain-age 1h a",
		"logd topic set -retain-age 0 b",
	}, RetentionCommands(s))
}
