package devcluster_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func copiesFor(topic string, n int, r *logv1.Record) *logv1.ProduceBatchRequest {
	return &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{{Topic: topic, Records: slices.Repeat([]*logv1.Record{r}, n)}}}
}

func TestAppendOnlyTopicsBehindAProxy(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	c := clustertest.Dial(t, cluster)
	conn := testutil.Dial(t, cluster.Proxy(), nil)
	topics := logv1.NewTopicsClient(conn)
	keys := logv1.NewKeysClient(conn)
	ctx := testutil.Context(t, 2*time.Minute)
	create := func(t *testing.T, name string, isAppendOnly bool) {
		_, err := topics.CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: name, AppendOnly: isAppendOnly, Keys: logv1.KeyMode_KEY_MODE_HISTORY})
		require.NoError(t, err)
	}
	write := func(t *testing.T, name string, r *logv1.Record) {
		_, err := topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: name, Record: r})
		require.NoError(t, err)
	}
	readFirst := func(t *testing.T, name string) *logv1.Record {
		resp, err := topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: name})
		require.NoError(t, err)
		return resp.Record
	}
	secret := &logv1.Record{Key: []byte("ann"), Value: []byte("secret")}

	t.Run("retries are duplicates", func(t *testing.T) {
		create(t, "retried", true)
		create(t, "plain", false)
		withID := func(id string) context.Context {
			return metadata.AppendToOutgoingContext(ctx, record.MetadataRequestID, id)
		}
		for _, isRetry := range []bool{false, true} {
			check := func(resp interface{ GetDuplicate() bool }, err error) {
				t.Helper()
				require.NoError(t, err)
				require.Equal(t, isRetry, resp.GetDuplicate())
			}
			check(logv1.NewLogClient(conn).Produce(withID("log"), &logv1.ProduceRequest{Record: secret}))
			check(topics.Produce(withID("one"), &logv1.TopicProduceRequest{Topic: "retried", Record: secret}))
			check(topics.ProduceBatch(withID("batch"), copiesFor("retried", 2, secret)))
			check(keys.Append(withID("key"), &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{{Topic: "retried", Key: secret.Key, Records: []*logv1.Record{{}}}}}))
			check(keys.Delete(withID("delete"), &logv1.DeleteKeyRequest{Topic: "plain", Key: secret.Key}))
		}
	})

	t.Run("the largest record can be written again", func(t *testing.T) {
		create(t, "large", true)
		write(t, "large", &logv1.Record{Value: make([]byte, record.MaxBytes-6), Timestamp: 1})
		write(t, "large", readFirst(t, "large"))
	})

	t.Run("a refusal tells how many records fit", func(t *testing.T) {
		create(t, "many", true)
		_, err := topics.ProduceBatch(ctx, copiesFor("many", 20_000, &logv1.Record{}))
		info, _ := apierr.From(err)
		var growth apierr.BatchGrowth
		require.ErrorAs(t, info.Err(), &growth)
		resp, err := topics.ProduceBatch(ctx, copiesFor("many", record.MaxProduceBatch/(record.Overhead+int(growth.PerRecord)), &logv1.Record{}))
		require.NoError(t, err)
		require.Equal(t, []uint64{0}, resp.Offsets)
	})

	t.Run("only an erasure deletes a key", func(t *testing.T) {
		create(t, "people", true)
		write(t, "people", secret)
		_, err := keys.Delete(ctx, &logv1.DeleteKeyRequest{Topic: "people", Key: secret.Key})
		require.Equal(t, apierr.ReasonAppendOnly, apierr.ReasonOf(err))
		_, err = c.Topic("people").Compact(ctx)
		require.NoError(t, err)
		_, err = c.Topic("people").EraseKey(ctx, secret.Key)
		require.NoError(t, err)
		_, err = c.Topic("people").Key("ann").Get(ctx)
		require.Equal(t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err))
	})

	t.Run("an erasure finds a letter with another salt", func(t *testing.T) {
		create(t, "jobs.dead", true)
		write(t, "jobs", secret)
		queue := c.Topic("jobs").Queue("q")
		jobs, err := queue.Receive(ctx, client.ReceiveOptions{})
		require.NoError(t, err)
		_, err = queue.GiveUp(ctx, "", jobs[0].Receipt)
		require.NoError(t, err)

		_, err = c.Topic("jobs").EraseAll(ctx)
		require.Equal(t, apierr.ReasonAppendOnly, apierr.ReasonOf(err))
		require.Equal(t, secret.Value, readFirst(t, "jobs").Value)
		_, err = c.Topic("jobs").Erase(ctx, 0)
		require.NoError(t, err)
		require.True(t, client.IsErased(readFirst(t, "jobs.dead")))
	})
}

// BenchmarkAppendOnly has 64 clients write records of 256 bytes through a proxy to three nodes. The two topics take turns, so
// that packing and other load slow both alike.
func BenchmarkAppendOnly(b *testing.B) {
	topics := logv1.NewTopicsClient(testutil.Dial(b, clustertest.Start(b).Proxy(), nil))
	_, err := topics.CreateTopic(b.Context(), &logv1.CreateTopicRequest{Topic: "audit", AppendOnly: true})
	require.NoError(b, err)
	const clients, calls = 64, 4
	for _, records := range []int{1, 100} {
		b.Run(fmt.Sprint("records=", records), func(b *testing.B) {
			round := func(topic string) time.Duration {
				req := copiesFor(topic, records, &logv1.Record{Value: make([]byte, 256)})
				began := time.Now()
				var g errgroup.Group
				g.SetLimit(clients)
				for range clients * calls {
					g.Go(func() error {
						_, err := topics.ProduceBatch(b.Context(), req)
						return err
					})
				}
				require.NoError(b, g.Wait())
				return time.Since(began)
			}
			var plain, appendOnly time.Duration
			for b.Loop() {
				plain += round("plain")
				appendOnly += round("audit")
			}
			b.ReportMetric(float64(b.N*clients*calls*records)/appendOnly.Seconds(), "records/s")
			b.ReportMetric(plain.Seconds()/appendOnly.Seconds(), "of-plain")
		})
	}
}
