package interop_test

import (
	"encoding/binary"
	"fmt"
	"syscall"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

// checkSpring requires that each order is either shipped or a dead letter, once.
func checkSpring(a *appTest) {
	t := a.t
	a.createTopic(t, 1) // Spring grows and configures it, and creates the others
	spring := a.launchJava("spring", "shop.Orders",
		"--topic="+topic(t),
		"--spring.kafka.bootstrap-servers="+a.sidecars[1],
		"--spring.kafka.consumer.auto-offset-reset=earliest",
		"--spring.kafka.admin.modify-topic-configs=true",
		"--spring.kafka.admin.fail-fast=true",
		"--logging.level.root=warn")
	a.follow("")
	out := a.follow("-out")
	letters := a.follow("-dlt")

	var shipped, unpaid []string
	a.feedThroughFailover(out, a.feeder(func(i int) *kgo.Record {
		order := fmt.Sprint("order ", i)
		if i%50 == 49 {
			order = "unpaid " + order
			unpaid = append(unpaid, order)
		} else {
			shipped = append(shipped, "shipped "+order)
		}
		return kgo.StringRecord(order)
	}))
	a.awaitCommits()
	a.stop(spring, syscall.SIGTERM)

	out.requireValues(shipped)
	letters.requireValues(unpaid)
	for _, letter := range letters.records() {
		var i int
		_, err := fmt.Sscanf(string(letter.Value), "unpaid order %d", &i)
		require.NoError(t, err)
		require.EqualValues(t, i%appPartitions, letter.Partition)
		require.Subset(t, letter.Headers, []line.Header{
			{Name: "kafka_dlt-original-topic", Value: []byte(topic(t))},
			{Name: "kafka_dlt-original-partition", Value: binary.BigEndian.AppendUint32(nil, uint32(i%appPartitions))},
			{Name: "kafka_dlt-original-offset", Value: binary.BigEndian.AppendUint64(nil, uint64(i/appPartitions))},
			{Name: "kafka_dlt-exception-cause-fqcn", Value: []byte("java.lang.IllegalStateException")},
		})
	}
}
