package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// offsetFetchMaxBytes bounds a response. A small request could otherwise name one partition with large metadata many times.
	offsetFetchMaxBytes = 16 << 20
	// offsetFetchItemBytes is what a partition counts beside its metadata.
	offsetFetchItemBytes = 96
)

var errOffsetPage = errors.New("the node's page of offsets does not fit the request")

type offsetResult = kmsg.OffsetFetchResponseTopicPartition

// offsetFetcher gathers the pages of one response.
type offsetFetcher struct {
	r      *request
	group  string
	member *string
	bytes  int // of the pages so far

	requiresStable bool
}

func (r *request) offsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest) (response, error) {
	f := &offsetFetcher{r: r, group: req.Group, requiresStable: req.RequireStable}
	resp := kmsg.NewPtrOffsetFetchResponse()
	if r.version >= 8 {
		resp.Groups = f.groups(ctx, req.Groups)
		return resp, nil
	}
	topics, err := f.topics(ctx, req.Topics)
	resp.Topics, resp.ErrorCode = f.outcome(req.Topics, topics, err)
	return resp, nil
}

// groups serves the versions that ask for several groups.
func (f *offsetFetcher) groups(ctx context.Context, groups []kmsg.OffsetFetchRequestGroup) (results []kmsg.OffsetFetchResponseGroup) {
	var err error
	for _, g := range groups {
		f.group = g.Group
		f.member = g.MemberID
		asked := offsetTopicsOf(g)
		hasEarlierOffsets := f.bytes > 0
		var topics []kmsg.OffsetFetchResponseTopic
		// Without a leader, each further group would wait as long. The client asks for them again.
		if kafkaerr.Group.CodeOf(err) != kerr.NotCoordinator {
			topics, err = f.topics(ctx, asked)
		}
		if hasEarlierOffsets && errors.Is(err, kerr.OffsetMetadataTooLarge) {
			err = kafkaerr.New(kerr.NotCoordinator, "%v", err) // the group may fit a response of its own
		}
		topics, code := f.outcome(asked, topics, err)
		results = append(results, kmsg.OffsetFetchResponseGroup{Group: g.Group, ErrorCode: code, Topics: offsetGroupTopics(topics)})
	}
	return results
}

// offsetTopicsOf returns nil only if all topics are wanted.
func offsetTopicsOf(g kmsg.OffsetFetchRequestGroup) []kmsg.OffsetFetchRequestTopic {
	if g.Topics == nil {
		return nil
	}
	asked := make([]kmsg.OffsetFetchRequestTopic, len(g.Topics))
	for i, t := range g.Topics {
		asked[i] = kmsg.OffsetFetchRequestTopic{Topic: t.Topic, Partitions: t.Partitions}
	}
	return asked
}

func offsetGroupTopics(topics []kmsg.OffsetFetchResponseTopic) []kmsg.OffsetFetchResponseGroupTopic {
	converted := make([]kmsg.OffsetFetchResponseGroupTopic, len(topics))
	for i, t := range topics {
		partitions := make([]kmsg.OffsetFetchResponseGroupTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			partitions[j] = kmsg.OffsetFetchResponseGroupTopicPartition(p)
		}
		converted[i] = kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, Partitions: partitions}
	}
	return converted
}

// topics returns the offsets of the current group.
func (f *offsetFetcher) topics(ctx context.Context, asked []kmsg.OffsetFetchRequestTopic) ([]kmsg.OffsetFetchResponseTopic, error) {
	if asked == nil && f.r.version >= 2 {
		return f.all(ctx)
	}
	topics := offsetsMissing(asked, 0)
	return topics, f.fill(ctx, topics)
}

// outcome returns the topics and the code with which the response shows a result of topics.
func (f *offsetFetcher) outcome(asked []kmsg.OffsetFetchRequestTopic, got []kmsg.OffsetFetchResponseTopic, err error) ([]kmsg.OffsetFetchResponseTopic, int16) {
	code := f.r.code(err, f.group)
	if code != 0 {
		// A client that reads only the partitions would take -1 without a code for a missing commit (KF4, KF8).
		got = offsetsMissing(asked, code)
	}
	return got, code
}

// offsetsMissing returns a result without an offset for each partition.
func offsetsMissing(asked []kmsg.OffsetFetchRequestTopic, code int16) []kmsg.OffsetFetchResponseTopic {
	noMetadata := new(string)
	topics := make([]kmsg.OffsetFetchResponseTopic, len(asked))
	for i, t := range asked {
		topics[i] = kmsg.OffsetFetchResponseTopic{Topic: t.Topic, Partitions: make([]offsetResult, len(t.Partitions))}
		for j, partition := range t.Partitions {
			topics[i].Partitions[j] = offsetResult{Partition: partition, Offset: -1, LeaderEpoch: -1, Metadata: noMetadata, ErrorCode: code}
		}
	}
	return topics
}

func offsetResultOf(partition int32, o *nodev1.GroupOffset, code int16) offsetResult {
	return offsetResult{Partition: partition, Offset: o.GetOffset(), LeaderEpoch: -1, Metadata: new(string(o.GetMetadata())), ErrorCode: code}
}

// fill gives the partitions of topics their offsets.
func (f *offsetFetcher) fill(ctx context.Context, topics []kmsg.OffsetFetchResponseTopic) error {
	items := func(yield func(offsetItem[offsetResult]) bool) {
		for _, t := range topics {
			topic := offsetName(t.Topic)
			for i, p := range t.Partitions {
				if !yield(offsetItem[offsetResult]{&nodev1.GroupOffset{Topic: topic, Partition: p.Partition}, &t.Partitions[i]}) {
					return
				}
			}
		}
	}
	for partitions, results := range offsetChunks(items) {
		for hasMore := true; hasMore; {
			got, err := f.page(ctx, &nodev1.FetchOffsetsRequest{Partitions: partitions}, len(partitions))
			if err != nil {
				return err
			}
			n := len(got.GetOffsets())
			for i, code := range f.r.offsetCodes(got.GetRefusals(), n, f.group) {
				*results[i] = offsetResultOf(results[i].Partition, got.GetOffsets()[i], code)
			}
			partitions, results = partitions[n:], results[n:]
			hasMore = got.GetMore()
		}
	}
	return nil
}

// all returns every offset of the group that the client may see.
func (f *offsetFetcher) all(ctx context.Context) (topics []kmsg.OffsetFetchResponseTopic, _ error) {
	indexes := make(map[string]int) // in topics; a topic's partitions need not be neighbours in the pages
	req := &nodev1.FetchOffsetsRequest{All: true}
	for {
		got, err := f.page(ctx, req, record.MaxCommitOffsets)
		if err != nil {
			return nil, err
		}
		codes := f.r.offsetCodes(got.GetRefusals(), len(got.GetOffsets()), f.group)
		for at, o := range got.GetOffsets() {
			i, isKnown := indexes[string(o.GetTopic())]
			if !isKnown {
				i = len(topics)
				topics = append(topics, kmsg.OffsetFetchResponseTopic{Topic: string(o.GetTopic())})
				indexes[topics[i].Topic] = i
				f.bytes += len(o.GetTopic())
			}
			topics[i].Partitions = append(topics[i].Partitions, offsetResultOf(o.GetPartition(), o, codes[at]))
			req.After = o
		}
		if !got.GetMore() {
			return topics, nil
		}
	}
}

// page reserves the memory for up to limit offsets, and gets them from the leader.
func (f *offsetFetcher) page(ctx context.Context, req *nodev1.FetchOffsetsRequest, limit int) (_ *nodev1.FetchOffsetsResponse, err error) {
	largest := limit*offsetFetchItemBytes + min(limit*record.MaxCommitMetadata, record.MaxCommitBytes)
	size := 2 * (f.bytes + largest) // decoded and encoded
	if f.bytes == 0 {
		err = f.r.memory.WaitBriefly(ctx, size)
	} else {
		err = f.r.memory.Require(size) // during a wait, nothing would count the earlier pages
	}
	if err != nil {
		return nil, err
	}
	req.Group = offsetName(f.group)
	req.MemberId = membershipText(f.member)
	req.RequireStable = f.requiresStable
	got := new(nodev1.FetchOffsetsResponse)
	if _, err := f.r.offsetCall(ctx, leader.Read, nodev1.Kafka_FetchOffsets_FullMethodName, req, got); err != nil {
		return nil, err
	}
	for _, o := range got.GetOffsets() {
		f.bytes += offsetFetchItemBytes + len(o.GetMetadata())
	}
	switch n := len(got.GetOffsets()); {
	case n > limit, n == 0 && got.GetMore():
		return nil, errOffsetPage
	case f.bytes > offsetFetchMaxBytes:
		return nil, kafkaerr.New(kerr.OffsetMetadataTooLarge, "the offsets and their metadata exceed %d MiB; ask for fewer partitions at once", offsetFetchMaxBytes>>20)
	}
	return got, nil
}
