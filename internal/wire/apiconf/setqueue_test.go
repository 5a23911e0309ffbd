package apiconf_test

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestAnOlderLeaderGetsNoPartOfAQueuesSettings(t *testing.T) {
	for name, c := range map[string]struct {
		settings *logv1.QueueSettings
		isOld    []bool // the leader of each call
		changes  int
		refusal  string
	}{
		"new leader":      {&logv1.QueueSettings{Cron: new("@daily")}, []bool{false, false}, 1, ""},
		"cron":            {&logv1.QueueSettings{Cron: new("@daily")}, []bool{true}, 0, "nothing has changed"},
		"rate":            {&logv1.QueueSettings{RateLimit: new(uint32(1))}, []bool{true}, 0, "nothing has changed"},
		"new burst":       {&logv1.QueueSettings{RateBurst: new(uint32(1))}, []bool{false, false}, 1, ""},
		"unique":          {&logv1.QueueSettings{Unique: new(true)}, []bool{true}, 0, "has no unique"},
		"late overlap":    {&logv1.QueueSettings{SkipOverlap: new(true)}, []bool{false, true}, 1, "only the other settings"},
		"only defaults":   {apiconf.QueueSettings(record.DefaultQueueConfig()), []bool{true}, 1, ""},
		"after the probe": {&logv1.QueueSettings{Cron: new("@daily")}, []bool{false, true}, 1, "only the other settings"},
	} {
		changes := 0
		_, err := apiconf.SetQueue(&logv1.SetQueueRequest{Topic: "t", Queue: "q", Settings: c.settings}, func(req *logv1.SetQueueRequest) (*logv1.Queue, error) {
			config, _, err := apiconf.FromQueueSettings(req.GetSettings())
			q := &logv1.Queue{Settings: apiconf.QueueSettings(config)}
			if c.isOld[0] {
				q, err = new(logv1.Queue), nil
			}
			c.isOld = c.isOld[1:]
			if err := cmp.Or(err, record.Consumer{Topic: req.GetTopic(), Name: req.GetQueue(), Queue: true}.Check()); err != nil {
				return nil, recorderr.ToAPI(err)
			}
			changes++
			return q, nil
		})
		require.Equal(t, c.changes, changes, name)
		if c.refusal == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.refusal, name)
		}
	}
}
