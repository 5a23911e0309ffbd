package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/rpc/kafkaerr"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/proxy/leader"
	"github.com/logd-io/logd/pkg/record"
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
	r     *request
	group string
	bytes int // of the pages so far
}

func (r *request) offsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest) (response, error) {
	f := &offsetFetcher{r: r, group: req.Group}
	resp := kmsg.NewPtrOffsetFetchResponse()
	var err error
	if req.Topics == nil && r.version >= 2 {
		resp.Topics, err = f.all(ctx)
	} else {
		resp.Topics = offsetsMissing(req.Topics, 0)
		err = f.fill(ctx, resp.Topics)
	}
	if err != nil {
		resp.ErrorCode = r.code(err, req.Group)
		// A client that reads only the partitions would take -1 without a code for a missing commit (KF4, KF8).
		resp.Topics = offsetsMissing(req.Topics, resp.ErrorCode)
	}
	return resp, nil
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
		for _, o := range got.GetOffsets() {
			i, isKnown := indexes[string(o.GetTopic())]
			if !isKnown {
				i = len(topics)
				topics = append(topics, kmsg.OffsetFetchResponseTopic{Topic: string(o.GetTopic())})
				indexes[topics[i].Topic] = i
				f.bytes += len(o.GetTopic())
			}
			topics[i].Partitions = append(topics[i].Partitions, offsetResultOf(o.GetPartition(), o, 0))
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
