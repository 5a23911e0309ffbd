package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxDescribed is how many topics a DescribeTopics may ask for.
const maxDescribed = 1000

// KafkaReplica is what Kafka needs of a replica.Replica, beyond Replica.
type KafkaReplica interface {
	ChangeKafkaTopic(ctx context.Context, c entry.TopicChange) error
	View() replica.View
	AgreedRetain() replica.Retain
}

// Kafka serves the calls of Kafka's clients about topics, by the rules of the native calls.
type Kafka struct {
	*Service
	Changes KafkaReplica
	Errors  call.Errors
}

// DescribeTopics returns the ids, partition counts and settings of topics. It is linearizable, so no response is older than
// one that any client has had before (KF13).
func (k *Kafka) DescribeTopics(ctx context.Context, req *nodev1.DescribeTopicsRequest) (*nodev1.DescribeTopicsResponse, error) {
	if len(req.GetTopics()) > maxDescribed || req.GetLimit() > maxDescribed {
		return nil, apierr.Invalid{Field: "topics", Why: fmt.Sprintf("one call describes at most %d", maxDescribed)}
	}
	checkLoads := k.Catalog.WatchLoads()
	if err := k.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	resp, err := k.describeTopics(ctx, req)
	// A restart of Raft takes the catalog back to a checkpoint, which the confirmation does not cover.
	if err := cmp.Or(checkLoads(), err); err != nil {
		return nil, err
	}
	for _, d := range resp.GetTopics() {
		k.closeLetterGaps(ctx, d)
	}
	return resp, nil
}

// describeTopics responds from the catalog as it is.
func (k *Kafka) describeTopics(ctx context.Context, req *nodev1.DescribeTopicsRequest) (_ *nodev1.DescribeTopicsResponse, err error) {
	resp := new(nodev1.DescribeTopicsResponse)
	if req.GetWithBroker() {
		age := time.Duration(k.Retention().GetAgeNanos())
		resp.BrokerSettings = kafkaSettings(kafkaconf.DescribeBrokerOf(k.voters(), age, !k.Catalog.Limits().NoCreate))
	}
	if len(req.GetTopics()) == 0 && req.GetLimit() > 0 {
		resp.Topics, err = k.listVisible(ctx, req)
		return resp, err
	}
	by := call.CallerOf(ctx)
	for _, wanted := range req.GetTopics() {
		t, err := k.findVisible(by, wanted)
		if errors.Is(err, catalog.ErrNotFound) {
			err = absenceError(wanted)
		}
		switch {
		case err == nil:
			resp.Topics = append(resp.Topics, k.description(&t, req))
		case errors.Is(err, catalog.ErrRestoring):
			return nil, err
		default:
			resp.Topics = append(resp.Topics, &nodev1.KafkaTopicDescription{Name: wanted.GetName(), Error: kafkaerr.Metadata.ToProto(err)})
		}
	}
	return resp, nil
}

func absenceError(wanted *nodev1.DescribeTopicsRequest_Topic) error {
	if wanted.GetName() == "" {
		return kafkaerr.New(kerr.UnknownTopicID, "no topic on which you have a permission has this id")
	}
	return apierr.TopicNotFound{Topic: wanted.GetName(), Why: internalTopics[wanted.GetName()]}
}

// findVisible returns partition 0 of a topic on which the caller has any permission.
func (k *Kafka) findVisible(by call.Caller, wanted *nodev1.DescribeTopicsRequest_Topic) (catalog.Topic, error) {
	name := wanted.GetName()
	if name == "" {
		t, err := k.Catalog.FindID(wanted.GetId())
		if err == nil && !(isKafkaTopic(t.Name) && by.CanSee(t.Name)) {
			return catalog.Topic{}, catalog.ErrNotFound
		}
		return t, err
	}
	if err := record.CheckBareTopic(name); err != nil {
		return catalog.Topic{}, kafkaerr.New(kerr.InvalidTopicException, "%v", err)
	}
	if !by.CanSee(name) {
		return catalog.Topic{}, by.Deny(fmt.Errorf("%q has no permission on topic %q, and needs produce or consume.read: to let it read, %s",
			by.Principal, name, by.Grant.Remedy(name, authz.Read)))
	}
	return k.Catalog.Find(name)
}

// isKafkaTopic reports whether Kafka's clients see a stored name as a topic.
func isKafkaTopic(row string) bool {
	return len(row) <= record.MaxTopicName && !strings.Contains(row, ":")
}

func (k *Kafka) listVisible(ctx context.Context, req *nodev1.DescribeTopicsRequest) (page []*nodev1.KafkaTopicDescription, _ error) {
	limit := int(req.GetLimit())
	canSee := call.CallerOf(ctx).Grant.Visible()
	isListed := func(name string) bool { return isKafkaTopic(name) && ctx.Err() == nil && canSee(name) }
	for t, err := range k.Catalog.TopicsAfter("", req.GetAfter(), limit, isListed) {
		if err != nil {
			return nil, err
		}
		page = append(page, k.description(&t, req))
		if len(page) == limit {
			break
		}
	}
	return page, ctx.Err() // isListed may have skipped names
}

// description describes the topic whose partition 0 is t, with the details that req asks for.
func (k *Kafka) description(t *catalog.Topic, req *nodev1.DescribeTopicsRequest) *nodev1.KafkaTopicDescription {
	d := &nodev1.KafkaTopicDescription{Name: t.Name, Id: t.ID, Partitions: k.partitionCount(t)}
	d.ReplicationFactor = uint32(bothSettings(t).Factor(k.voters()))
	if req.GetWithSettings() {
		cluster := kafkaconf.Cluster{Age: time.Duration(k.Retention().GetAgeNanos()), Size: k.Retention().GetBytes()}
		d.Settings = kafkaSettings(bothSettings(t).Describe(k.ageOf(t.Name, t.Config), cluster))
	}
	if req.GetWithSizes() {
		d.Sizes = make([]uint64, d.GetPartitions())
		for i := range d.Sizes {
			if row, err := k.Catalog.Find(record.RowName(t.Name, i)); err == nil {
				extent, _ := k.Catalog.Space.Extent(row) // with an error it is a rougher estimate
				d.Sizes[i] = extent.Stored
			}
		}
	}
	return d
}

// clusterFor returns the cluster's limits as a topic may inherit them. The age is the one that the voters agree on, so that a
// mistake in the leader's file deletes nothing. Jobs and dead letters inherit none: a topic's age deletes letters before their
// dead_age.
func (k *Kafka) clusterFor(name string) kafkaconf.Cluster {
	cluster := kafkaconf.Cluster{Size: k.Retention().GetBytes()}
	if !strings.HasSuffix(name, record.DeadSuffix) && !k.servesQueues(name) {
		cluster.Age = k.Changes.AgreedRetain().Age
	}
	return cluster
}

// voters returns the number of the cluster's voting nodes.
func (k *Kafka) voters() (n int) {
	for _, p := range k.Changes.View().Peers {
		if p.Voter {
			n++
		}
	}
	return n
}

func bothSettings(t *catalog.Topic) kafkaconf.Topic {
	return kafkaconf.Topic{Config: t.Config, Pairs: t.KafkaSettings}
}

func kafkaSettings(settings []kafkaconf.Setting) []*nodev1.KafkaSetting {
	list := make([]*nodev1.KafkaSetting, len(settings))
	for i, s := range settings {
		list[i] = &nodev1.KafkaSetting{Name: s.Name, Value: s.Value, Type: int32(s.Type), Own: s.IsOwn}
	}
	return list
}

func kafkaEdits(edits []*nodev1.KafkaSettingEdit) []kafkaconf.Edit {
	list := make([]kafkaconf.Edit, len(edits))
	for i, e := range edits {
		list[i] = kafkaconf.Edit{Op: kafkaconf.Op(e.GetOp()), Name: e.GetName(), Value: e.GetValue()}
	}
	return list
}
