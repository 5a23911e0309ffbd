package kafka

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// topicPageBytes is the memory of a page of descriptions, encoded and decoded. A topic takes up to topicBriefBytes of
	// it, or topicDetailBytes with its settings or sizes.
	topicPageBytes   = 1 << 20
	topicBriefBytes  = 2 << 10
	topicDetailBytes = 16 << 10
)

type (
	topicSelector    = nodev1.DescribeTopicsRequest_Topic
	topicDescription = nodev1.KafkaTopicDescription
)

// checkTopicName keeps invalid names, which may be long or no UTF-8, from the nodes.
func checkTopicName(name string) error {
	if err := record.CheckBareTopic(name); err != nil {
		return kafkaerr.New(kerr.InvalidTopicException, "%v", err)
	}
	return nil
}

// topicQuery gets the descriptions of any number of topics, a page at a time.
type topicQuery struct {
	*request
	tally                   *topicTally
	withSettings, withSizes bool
}

// reservePage returns how many of n topics a page has.
func (q *topicQuery) reservePage(n int) (int, error) {
	each := topicBriefBytes
	if q.withSettings || q.withSizes {
		each = topicDetailBytes
	}
	n = min(n, topicPageBytes/each)
	return n, q.tally.add(n*each, 0)
}

// named visits each topic in order, with its description or with the reason why it has none.
func (q *topicQuery) named(ctx context.Context, topics []*topicSelector, visit func(i int, _ *topicDescription, refusal error) error) error {
	size, err := q.reservePage(len(topics))
	var page []*topicDescription
	var failure error // it also stands for the later pages, which would each be held as long
	for i := 0; i < len(topics) && err == nil; i++ {
		if len(page) == 0 && failure == nil {
			page, failure = q.page(ctx, &nodev1.DescribeTopicsRequest{Topics: topics[i:min(i+size, len(topics))]})
		}
		if failure != nil {
			err = visit(i, nil, failure)
			continue
		}
		err = visit(i, page[0], kafkaerr.FromProto(page[0].GetError()))
		page = page[1:]
	}
	return err
}

// all visits the topics that the client may see. After an error the connection must close: no code says that a list is
// incomplete, and clients would take the other topics for deleted.
func (q *topicQuery) all(ctx context.Context, visit func(*topicDescription) error) error {
	size, err := q.reservePage(math.MaxInt)
	if err != nil {
		return err
	}
	for after := ""; ; {
		page, err := q.page(ctx, &nodev1.DescribeTopicsRequest{After: after, Limit: uint32(size)})
		if isTopicDenial(err) {
			q.code(err, "") // only the log can say why the list is empty
			return nil
		}
		if err != nil {
			return err
		}
		for _, t := range page {
			if err := visit(t); err != nil {
				return err
			}
		}
		if len(page) < size {
			return nil
		}
		after = page[len(page)-1].GetName()
	}
}

func isTopicDenial(err error) bool {
	return err != nil && errors.Is(kafkaerr.Admin.CodeOf(err), kerr.TopicAuthorizationFailed)
}

func (q *topicQuery) page(ctx context.Context, req *nodev1.DescribeTopicsRequest) ([]*topicDescription, error) {
	req.WithSettings = q.withSettings
	req.WithSizes = q.withSizes
	resp, err := q.describeAtLeader(ctx, req)
	if asked := len(req.GetTopics()); err == nil && asked > 0 && len(resp.GetTopics()) != asked {
		return nil, fmt.Errorf("node %s has described %d topics instead of %d", q.servedBy, len(resp.GetTopics()), asked)
	}
	return resp.GetTopics(), err
}

// describeAtLeader waits for a leader, up to the hold timeout. It never falls back on another node: that node may lack a
// topic's growth, and a producer that learns the old count of partitions sends its keys to the wrong ones (KF13).
func (r *request) describeAtLeader(ctx context.Context, req *nodev1.DescribeTopicsRequest) (resp *nodev1.DescribeTopicsResponse, _ error) {
	call := r.leaderCall(leader.Read)
	err := call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = nodev1.NewKafkaClient(conn).DescribeTopics(ctx, req)
		return err
	})
	return resp, err
}

// topicIDs converts between logd's ids and Kafka's. It is a hash of the cluster's uuid, and the first half of each id, so that
// the topics of a restored cluster count as new ones.
type topicIDs [8]byte

func topicIDsOf(cluster string) topicIDs {
	sum := sha256.Sum256([]byte(cluster))
	return topicIDs(sum[:])
}

func (prefix topicIDs) toKafka(id uint64) (uuid [16]byte) {
	if id != 0 {
		copy(uuid[:], prefix[:])
		binary.BigEndian.PutUint64(uuid[8:], id)
	}
	return uuid
}

// fromKafka returns 0 for an id of another cluster.
func (prefix topicIDs) fromKafka(uuid [16]byte) uint64 {
	if topicIDs(uuid[:]) != prefix {
		return 0
	}
	return binary.BigEndian.Uint64(uuid[8:])
}
