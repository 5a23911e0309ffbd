package topicconfig

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestTopicSetAsksWithALeaderThatCannotCount(t *testing.T) {
	topic := &logv1.Topic{Name: "t", Next: 1, RetainSeconds: 60}
	for age, warnings := range map[time.Duration]int{0: 1, time.Second: 1, time.Minute: 0, time.Hour: 0} {
		require.Len(t, ageWarnings(topic, client.TopicSettings{RetainAge: &age}), warnings, age)
	}
}
