package kafka_test

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// Each subtest has a call that depends on where a partition ends while it has an open record.
func TestEndsBesideAnOpenRecord(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	produce := func(t *testing.T, topic *client.Topic, keys ...string) {
		for _, key := range keys {
			_, err := topic.Produce(t.Context(), &logv1.Record{Key: []byte(key), Value: []byte(key)})
			require.NoError(t, err)
		}
	}
	begin := func(t *testing.T, topic string, partition int32) *txntest.Producer {
		return txntest.New(t, c.Kafka(), topic).Write(&kgo.Record{Topic: topic, Partition: partition, Key: []byte("open"), Value: []byte("open")})
	}

	t.Run("a cursor's batch ends before it", func(t *testing.T) {
		c.createTopic("batch", 1)
		produce(t, c.log.Topic("batch"), "a", "b")
		begin(t, "batch", 0)
		produce(t, c.log.Topic("batch"), "behind")
		// So a batch that waits for the open record outlasts the test.
		patient := c.addProxy(func(p *config.Proxy) { p.Limits.HandshakeTimeout = testTimeout })
		url := "http://" + patient.Addr() + "/v1/topics/batch/cursors/c/next?n=9"
		req, err := http.NewRequestWithContext(testutil.Context(t, testTimeout), http.MethodPost, url, nil)
		require.NoError(t, err)
		resp, err := testutil.OneShot().Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		var batch struct{ Records []struct{ Value string } }
		require.NoError(t, json.NewDecoder(resp.Body).Decode(&batch))
		require.Equal(t, []struct{ Value string }{{"a"}, {"b"}}, batch.Records)
	})

	t.Run("a cancel by key misses no job behind it", func(t *testing.T) {
		topic := c.log.Topic("jobs")
		_, err := topic.CreateWith(t.Context(), client.TopicSettings{Keys: new(client.KeysHistory), RetainAge: new(time.Hour)})
		require.NoError(t, err)
		queue := topic.Queue("q")
		_, err = queue.Ensure(t.Context(), nil)
		require.NoError(t, err)
		produce(t, topic, "before", "both", "open")
		producer := begin(t, "jobs", 0)
		produce(t, topic, "both")
		requireCancelled := func(key string, want uint64) {
			got, err := queue.CancelKey(t.Context(), key)
			require.NoError(t, err, key)
			require.Equal(t, want, got, key)
		}
		requireCancelled("before", 1)
		requireCancelled("open", 1)
		_, err = queue.CancelKey(t.Context(), "both")
		require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(err), "%v", err)
		producer.Commit()
		requireCancelled("both", 2)
		requireCancelled("open", 1)
	})

	t.Run("a refused erasure of all records empties no partition", func(t *testing.T) {
		c.createTopic("erased", 2)
		produce(t, c.log.Topic("erased:0"), "kept")
		begin(t, "erased", 1)
		_, err := c.log.Topic("erased").EraseAll(t.Context())
		require.ErrorContains(t, err, "open records")
		c.requireValues(t, "erased:0", "kept")
	})
}
