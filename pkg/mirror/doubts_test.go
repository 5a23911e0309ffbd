package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// K4, K5
func TestACopyKnowsWhatTheCutsOfItsSourceHaveMadeDoubtful(t *testing.T) {
	ctx, a, b := twoSites(t)
	must(a.Topic("keyed").CreateWith(ctx, client.TopicSettings{Keys: new(client.KeysHistory), Partitions: new(uint32(2))}))
	must(a.Topic("plain").CreateWith(ctx, client.TopicSettings{Partitions: new(uint32(2))}))
	for _, partition := range []string{"keyed:0", "plain:0", "plain:1"} {
		must(a.Topic(partition).Produce(ctx, &logv1.Record{Key: []byte("ann")}))
	}
	must(a.Topic("keyed").Queue("q").Ensure(ctx, &logv1.QueueSettings{Unique: new(true)})) // with it, the leader appends no tombstone again
	must(a.Topic("keyed:1").Key("ann").Delete(ctx, ""))
	for _, topic := range []string{"keyed", "plain"} {
		must(a.Topic(topic+":1").Trim(ctx, 1))
		must(a.Topic(topic+":0").Produce(ctx, &logv1.Record{Key: []byte("bob")}))
	}
	require.Empty(t, mirrorOnce(a, b, "keyed", "plain").Problems)
	require.EqualValues(t, 1, b.copyOf("keyed").GetRevivedBefore())
	require.Empty(t, must(newMirror(a, b).Promote(ctx, "", false)).Problems)

	b.setKeys("plain", client.KeysHistory)
	for _, topic := range []string{"keyed", "plain"} {
		_, err := b.Topic(topic).Key("ann").Get(ctx)
		require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%s: %v", topic, err)
		must(b.Topic(topic).Key("bob").Get(ctx))
	}
}
