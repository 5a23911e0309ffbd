package kafka

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

const (
	// The encoded sizes of a topic without its name, of a partition without its replicas, and of a replica that is in
	// sync, in the versions where they are largest.
	metadataTopicBytes     = 32
	metadataPartitionBytes = 26
	metadataReplicaBytes   = 8
	// maxMetadataCreations is how many topics one request creates. Clients ask again for the others.
	maxMetadataCreations = 128
)

func (r *request) metadata(ctx context.Context, req *kmsg.MetadataRequest) (response, error) {
	cluster, err := r.awaitClusterID(ctx)
	if err != nil {
		return nil, err
	}
	return r.buildWithin(ctx, func(tally *topicTally) (_ kmsg.Response, err error) {
		list := metadataList{topicQuery: topicQuery{request: r, tally: tally}, ids: topicIDsOf(cluster)}
		if req.Topics == nil || r.version == 0 && len(req.Topics) == 0 {
			err = list.all(ctx, func(t *topicDescription) error { return list.add(metadataKey{}, t, nil) })
		} else {
			err = list.addNamed(ctx, req.Topics, req.AllowAutoTopicCreation || r.version < 4)
		}
		resp := kmsg.NewPtrMetadataResponse()
		resp.Brokers = []kmsg.MetadataResponseBroker{{NodeID: brokerID, Host: r.conn.brokerHost(), Port: r.conn.port}}
		resp.ClusterID = &cluster
		resp.ControllerID = brokerID
		resp.Topics = list.topics
		return resp, err
	})
}

// metadataKey is how a request names a topic. It has either a name or an id.
type metadataKey struct {
	name string
	id   [16]byte
}

func metadataKeyOf(t kmsg.MetadataRequestTopic) metadataKey {
	if t.Topic == nil || *t.Topic == "" {
		return metadataKey{id: t.TopicID}
	}
	return metadataKey{name: *t.Topic}
}

func (k metadataKey) isID() bool { return k.id != [16]byte{} }

// metadataList collects the topics of a response.
type metadataList struct {
	topicQuery
	ids    topicIDs
	topics []kmsg.MetadataResponseTopic
}

func (l *metadataList) add(key metadataKey, found *topicDescription, refusal error) error {
	t := kmsg.NewMetadataResponseTopic()
	t.ErrorCode = l.code(refusal, key.name)
	t.TopicID = key.id
	name := key.name
	if refusal == nil {
		name = found.GetName()
		t.TopicID = l.ids.toKafka(found.GetId())
		t.Partitions = metadataPartitions(found)
	}
	if refusal == nil || !key.isID() {
		t.Topic = &name
	}
	l.topics = append(l.topics, t)
	partitionBytes := metadataPartitionBytes + metadataReplicaBytes*shownReplicas(found)
	return l.tally.add(topicItemBytes+len(name), metadataTopicBytes+len(name)+partitionBytes*len(t.Partitions))
}

func (l *metadataList) check(key metadataKey) error {
	switch {
	case !key.isID():
		return checkTopicName(key.name)
	case l.ids.fromKafka(key.id) == 0:
		return kafkaerr.New(kerr.UnknownTopicID, "the topic id is not of this cluster")
	}
	return nil
}

// addNamed adds each of the requested topics once.
func (l *metadataList) addNamed(ctx context.Context, requested []kmsg.MetadataRequestTopic, canCreate bool) error {
	if err := l.tally.add(len(requested)*topicItemBytes, 0); err != nil {
		return err
	}
	requested, _ = distinctTopicItems(requested, metadataKeyOf)
	var selectors []*topicSelector
	for _, t := range requested {
		key := metadataKeyOf(t)
		if refusal := l.check(key); refusal == nil {
			selectors = append(selectors, &topicSelector{Name: key.name, Id: l.ids.fromKafka(key.id)})
		} else if err := l.add(key, nil, refusal); err != nil {
			return err
		}
	}
	var missing []string
	err := l.named(ctx, selectors, func(i int, found *topicDescription, refusal error) error {
		key := metadataKey{selectors[i].GetName(), l.ids.toKafka(selectors[i].GetId())}
		if canCreate && errors.Is(refusal, kerr.UnknownTopicOrPartition) {
			missing = append(missing, key.name)
			return nil
		}
		return l.add(key, found, refusal)
	})
	if err != nil || len(missing) == 0 {
		return err
	}
	return l.addCreated(ctx, missing)
}

// addCreated creates missing topics by the rules of a write.
func (l *metadataList) addCreated(ctx context.Context, names []string) error {
	if len(names) > maxMetadataCreations {
		// Otherwise names that are always refused could keep the later ones from being created.
		rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	}
	changes := make([]topicChange, min(len(names), maxMetadataCreations))
	for i := range changes {
		create := &nodev1.ChangeTopicsRequest_Create{Partitions: l.defaultPartitionsOf(names[i]), Implicit: true}
		changes[i].req = &nodev1.ChangeTopicsRequest{Topic: names[i], Change: &nodev1.ChangeTopicsRequest_Create_{Create: create}}
	}
	l.changeTopics(ctx, changes)
	postponed := topicChange{err: kafkaerr.New(kerr.LeaderNotAvailable, "one request creates up to %d topics; ask again", maxMetadataCreations)}
	for i, name := range names {
		c := postponed
		if i < len(changes) {
			c = changes[i]
		}
		if err := l.add(metadataKey{name: name}, c.resp.GetTopic(), c.err); err != nil {
			return err
		}
	}
	return nil
}
