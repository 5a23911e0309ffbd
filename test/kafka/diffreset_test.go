package kafka_test

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/pkg/client"
)

// reset moves a group with Groups.Reset in logd, and with the calls of kafka-consumer-groups.sh in Kafka. It then compares the offsets.
func (d *differ) reset(g diffGroup) {
	topic := d.topic()
	if len(d.topics[topic]) == 0 {
		return
	}
	search := func(partition int32, at int64) int64 {
		return d.kafka.ask(diffSearch(topic, partition, at)).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
	}
	stable := func(partition int32) int64 {
		req := diffSearch(topic, partition, diffLatest)
		req.IsolationLevel = diffCommitted
		return d.kafka.ask(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
	}
	offset := max(d.offset(topic, 0), 0)
	at := d.firstTime + d.Int64N(diffTimeSpan+100)
	target := oneOf(d, []struct {
		note  string
		bound client.Bound
		find  func(partition int32) int64
	}{
		{"start", client.Bound{}, func(p int32) int64 { return search(p, diffEarliest) }},
		{"end", client.BeforeEnd(0), stable},
		{fmt.Sprint("offset ", offset), client.AtOffset(uint64(offset)), func(p int32) int64 {
			return min(max(offset, search(p, diffEarliest)), search(p, diffLatest))
		}},
		{fmt.Sprint("time ", at), client.AtTime(time.UnixMilli(at)), func(p int32) int64 {
			if found := search(p, at); found >= 0 {
				return found
			}
			return search(p, diffLatest)
		}},
	}...)
	moved := kmsg.OffsetCommitRequestTopic{Topic: topic}
	for p := range int32(len(d.topics[topic])) {
		moved.Partitions = append(moved.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: target.find(p), LeaderEpoch: -1})
	}
	commit := &kmsg.OffsetCommitRequest{Version: 9, Group: g.Group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{moved}}
	code := d.kafka.ask(commit).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	_, err := d.native.ResetGroup(d.t.Context(), g.Group, client.GroupReset{Topic: topic, To: target.bound})
	if (code == 0) != (err == nil) {
		d.fail(fmt.Sprintf("the reset of %s in %s to %s gets the code %d from Kafka, and %v from logd", g.Group, topic, target.note, code, err))
	}
	d.call(&kmsg.OffsetFetchRequest{Version: 7, Group: g.Group}, "reset of "+topic+" to "+target.note)
}
