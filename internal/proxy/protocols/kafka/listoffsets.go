package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// These timestamps ask for an offset by its role.
const (
	listEarliest              = -2
	listMaxTimestamp          = -3
	listEarliestLocal         = -4
	listLatestTiered          = -5
	listEarliestPendingUpload = -6
)

func lowestListTimestamp(version int16) int64 {
	switch {
	case version >= 11:
		return listEarliestPendingUpload
	case version >= 9:
		return listLatestTiered
	case version == 8:
		return listEarliestLocal
	case version == 7:
		return listMaxTimestamp
	}
	return listEarliest
}

// listOffsetsCall is one ListOffsets request.
type listOffsetsCall struct {
	*request
	node    nodev1.ListOffsetsRequest                 // has the partitions without a result
	results []*kmsg.ListOffsetsResponseTopicPartition // one for each partition of node
}

func (r *request) listOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest) (response, error) {
	l := &listOffsetsCall{request: r}
	resp := l.prepare(req)
	for len(l.results) > 0 {
		if err := l.ask(ctx); err != nil {
			code := r.readFailureCode(ctx, err)
			for _, out := range l.results {
				out.ErrorCode = code
			}
			break
		}
	}
	return resp, nil
}

// prepare returns a response with every requested partition, whose offsets are -1 (KF8).
func (l *listOffsetsCall) prepare(req *kmsg.ListOffsetsRequest) *kmsg.ListOffsetsResponse {
	l.node.ReadCommitted = req.IsolationLevel == 1
	type name struct {
		topic     string
		partition int32
	}
	mentions := make(map[name]int)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			mentions[name{t.Topic, p.Partition}]++
		}
	}
	resp := kmsg.NewPtrListOffsetsResponse()
	for i, t := range req.Topics {
		l.node.Topics = append(l.node.Topics, []byte(t.Topic))
		results := make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			var err error
			switch {
			case mentions[name{t.Topic, p.Partition}] > 1:
				err = kafkaerr.New(kerr.InvalidRequest, "the request names partition %d more than once", p.Partition)
			case p.Timestamp < lowestListTimestamp(l.version):
				err = kafkaerr.New(kerr.UnsupportedVersion, "the timestamp %d has no meaning in version %d", p.Timestamp, l.version)
			default:
				l.node.Partitions = append(l.node.Partitions, &nodev1.ListOffsetsRequest_Partition{Topic: uint32(i), Partition: p.Partition, Timestamp: p.Timestamp})
				l.results = append(l.results, &results[j])
			}
			results[j] = kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: l.code(err, t.Topic), Timestamp: -1, Offset: -1, LeaderEpoch: -1}
		}
		resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: results})
	}
	return resp
}

// ask calls the leader once, and keeps the partitions whose search is unfinished.
func (l *listOffsetsCall) ask(ctx context.Context) error {
	s, _, err := l.Sessions.Of(ctx, l.principal)
	if err != nil {
		return err
	}
	got, err := leader.InvokeAs[nodev1.ListOffsetsResponse](ctx, l.leaderCall(leader.Read), l.principal, nodev1.Kafka_ListOffsets_FullMethodName, &l.node)
	if err != nil {
		return err
	}
	if len(got.GetPartitions()) != len(l.results) {
		return record.ErrMalformedFetch
	}
	s.Learn(record.Position(got.GetPosition()))
	unfinished := 0
	for i, p := range got.GetPartitions() {
		asked := l.node.Partitions[i]
		out := l.results[i]
		switch {
		case p.GetError() != nil:
			out.ErrorCode = l.code(kafkaerr.FromProto(p.GetError()), string(l.node.Topics[asked.GetTopic()]))
		case p.GetSearch().GetIsUnfinished():
			asked.Search = p.GetSearch()
			l.node.Partitions[unfinished] = asked
			l.results[unfinished] = out
			unfinished++
		default:
			out.Offset = p.GetSearch().GetOffset()
			out.Timestamp = p.GetSearch().GetTimestamp()
		}
	}
	l.node.Partitions = l.node.Partitions[:unfinished]
	l.results = l.results[:unfinished]
	return nil
}
