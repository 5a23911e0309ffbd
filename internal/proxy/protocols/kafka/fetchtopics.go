package kafka

import (
	"context"
	"encoding/base64"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// fetchByIDVersion is the first version of Fetch that names its topics by id. A topic that is deleted and created again
// has a new id, so its consumers get an error. By name they would go on at their old offsets, and skip the new records.
const fetchByIDVersion = 13

// selectTopics puts the client's topics into the request for a node. The node checks ids, since only its catalog can say
// which topic has a name at the moment of the read.
func (f *fetchCall) selectTopics(ctx context.Context) error {
	if f.version < fetchByIDVersion {
		for _, t := range f.asked.Topics {
			f.node.Topics = append(f.node.Topics, []byte(t.Topic))
		}
		return nil
	}
	cluster, err := f.awaitClusterID(ctx)
	if err != nil {
		return err
	}
	ids := topicIDsOf(cluster)
	for _, t := range f.asked.Topics {
		// An id from before a restore or a rebuild becomes 0, which no topic has.
		f.node.TopicIds = append(f.node.TopicIds, ids.fromKafka(t.TopicID))
	}
	return nil
}

// topicInLog returns the name of a requested topic, or else its id as Kafka's tools print it.
func (f *fetchCall) topicInLog(t *kmsg.FetchRequestTopic) string {
	if f.version < fetchByIDVersion {
		return t.Topic
	}
	return base64.RawURLEncoding.EncodeToString(t.TopicID[:])
}

// fetchedTopic identifies a topic across the requests of a connection. It has either a name or an id.
type fetchedTopic struct {
	name string
	id   uint64
}

// fetchedPartition is a partition of a fetchedTopic.
type fetchedPartition struct {
	topic fetchedTopic
	index int32
}

// fetchedTopics has the topics of a request for a node, in their order.
type fetchedTopics []fetchedTopic

func fetchedTopicsOf(req *nodev1.FetchPartitionsRequest) fetchedTopics {
	topics := make(fetchedTopics, 0, len(req.GetTopics())+len(req.GetTopicIds()))
	for _, name := range req.GetTopics() {
		topics = append(topics, fetchedTopic{name: string(name)})
	}
	for _, id := range req.GetTopicIds() {
		topics = append(topics, fetchedTopic{id: id})
	}
	return topics
}

// keyOf identifies a partition of the same request.
func (topics fetchedTopics) keyOf(p *nodev1.FetchPartitionsRequest_Partition) fetchedPartition {
	return fetchedPartition{topics[p.GetTopic()], p.GetPartition()}
}
