package kafka_test

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/client"
)

var unknownID = fetchResult{code: int(kerr.UnknownTopicID.Code)}

// fetchByID turns a request into one of version 13, with the ids that its topics have now.
func fetchByID(c *cluster, req *kmsg.FetchRequest) *kmsg.FetchRequest {
	c.t.Helper()
	admin := topicAdmin{dial(c.t, c.broker)}
	defer admin.Close()
	req.Version = 13
	for i := range req.Topics {
		found := admin.find(req.Topics[i].Topic)
		admin.is(nil, found.ErrorCode)
		req.Topics[i].Topic = ""
		req.Topics[i].TopicID = found.TopicID
	}
	return req
}

// recreate replaces a topic with one that has that many records.
func (c *cluster) recreate(topic string, records int) {
	c.t.Helper()
	admin := topicAdmin{dial(c.t, c.broker)}
	defer admin.Close()
	admin.is(nil, admin.delete(topic))
	c.createTopic(topic, 1)
	fetchFill(c, topic, records, 10)
}

func TestFetchByID(t *testing.T) {
	t.Parallel()
	shared := start(t, oneNode, withRules(t, "p, shop, stock, consume", "p, shop, invoices, produce"))
	run := func(name string, test func(*testing.T, *cluster)) {
		t.Run(name, func(t *testing.T) {
			c := *shared
			c.t = t
			test(t, &c)
		})
	}
	run("every kind of topic and id", fetchEveryID)
	run("a deletion ends a wait", fetchWhileRecreated)
	run("franz-go learns of a new topic", fetchRecreatedWithFranzGo)
	run("permissions", fetchPermittedIDs)
}

func fetchEveryID(t *testing.T, c *cluster) {
	c.createTopic("each", 2)
	fetchFill(c, "each:1", 3, 10)
	fetchFill(c, "default", 2, 10)
	fetchFill(c, "jobs", 1, 10)
	queue := c.log.Topic("jobs").Queue("q")
	jobs, err := queue.Receive(t.Context(), client.ReceiveOptions{})
	require.NoError(t, err)
	_, err = queue.GiveUp(t.Context(), "it is of no known type", jobs[0].GetReceipt())
	require.NoError(t, err)

	conn := dial(t, c.broker)
	req := fetchRequest("each", 0, 0, 1, 2)
	fetchAlso(req, "each", 9, 1)
	fetchAlso(req, "default", 0, 0)
	fetchAlso(req, "jobs.dead", 0, 0)
	want := []fetchResult{{}, {0, 3, 3, 3}, {code: 3}, {code: 1}, {0, 2, 2, 2}, {0, 1, 1, 1}}
	require.Equal(t, want, fetchAsk(conn, req))
	require.Equal(t, want, fetchAsk(conn, fetchByID(c, req)))

	partitions, err := c.log.Topic("each").Partitions(t.Context())
	require.NoError(t, err)
	second := partitions[1]
	known := req.Topics[0].TopicID
	require.NotEqual(t, binary.BigEndian.Uint64(known[8:]), second.GetId())
	for name, change := range map[string]func(id []byte){
		"none":               func(id []byte) { clear(id) },
		"of another cluster": func(id []byte) { id[0]++ },
		"of a later topic":   func(id []byte) { id[8]++ },
		"of a partition":     func(id []byte) { binary.BigEndian.PutUint64(id[8:], second.GetId()) },
	} {
		req.Topics[0].TopicID = known
		change(req.Topics[0].TopicID[:])
		require.Equal(t, append([]fetchResult{unknownID, unknownID, unknownID}, want[3:]...), fetchAsk(conn, req), name)
	}
}

func fetchWhileRecreated(t *testing.T, c *cluster) {
	c.createTopic("waited", 1)
	fetchFill(c, "waited", 1, 10)
	conn := dial(t, c.broker)
	old := fetchByID(c, fetchRequest("waited", 1, 0))
	conn.send(old)
	c.recreate("waited", 3)
	require.Equal(t, []fetchResult{unknownID}, fetchReceive(conn, old))
	require.Equal(t, []fetchResult{unknownID}, fetchAsk(conn, old), "the new topic has that offset too")
	require.Equal(t, []fetchResult{{0, 3, 3, 3}}, fetchAsk(conn, fetchByID(c, fetchRequest("waited", 0, 0))))
}

// By name, the consumer would go on at offset 100 of the new topic.
func fetchRecreatedWithFranzGo(t *testing.T, c *cluster) {
	ctx := testutil.Context(t, testTimeout)
	c.createTopic("orders", 1)
	fetchFill(c, "orders", 100, 10)
	consumer := newClient(t, c.broker, kgo.ConsumeTopics("orders"), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	requireOffsets := func(from, below int64) {
		for next := from; next < below; {
			fetches := consumer.PollRecords(ctx, int(below-next))
			require.NoError(t, fetches.Err())
			for _, r := range fetches.Records() {
				require.Equal(t, next, r.Offset)
				next++
			}
		}
	}
	// With a record left in its buffer, the consumer sends no fetch while the topic is missing or short.
	requireOffsets(0, 99)
	c.recreate("orders", 300)
	requireOffsets(99, 100)
	fetches := consumer.PollFetches(ctx)
	require.Zero(t, fetches.NumRecords())
	require.ErrorIs(t, fetches.Err(), kerr.UnknownTopicID)

	consumer.PurgeTopicsFromClient("orders")
	consumer.AddConsumeTopics("orders")
	requireOffsets(0, 300)
}

func fetchPermittedIDs(t *testing.T, c *cluster) {
	req := fetchRequest("stock", 0, 0)
	fetchAlso(req, "invoices", 0, 0)
	fetchAlso(req, "salaries", 0, 0)
	for _, topic := range req.Topics {
		fetchFill(c, topic.Topic, 1, 10)
	}
	shop := c.addProxy(func(p *config.Proxy) { p.Principal = "shop" })
	denied := fetchResult{code: int(kerr.TopicAuthorizationFailed.Code)}
	require.Equal(t, []fetchResult{{0, 1, 1, 1}, denied, denied}, fetchAsk(dial(t, shop.broker), fetchByID(c, req)))
	shop.awaitLine(t, "invoices")
	shop.awaitLine(t, "no permission on the topic with this id")
	require.NotContains(t, shop.lines.String(), "salaries")
}
