package kafka

import (
	"cmp"
	"context"
	"iter"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has what the APIs for committed offsets share.

// offsetText returns a client's text for a node. One that exceeds the limit is cut so that it still does. The node then
// refuses it as usual, and not the whole message for its size.
func offsetText(text string, limit int) []byte { return []byte(text[:min(len(text), limit+1)]) }

// offsetName is offsetText for a name or an id.
func offsetName(name string) []byte { return offsetText(name, record.MaxStoredName) }

// offsetItem is a partition of a request, with the part of the response that gets its result.
type offsetItem[Result any] struct {
	partition *nodev1.GroupOffset
	result    *Result
}

// offsetChunks cuts a request's partitions into calls to a node. Without partitions it yields one call, which checks the group.
func offsetChunks[Result any](items iter.Seq[offsetItem[Result]]) iter.Seq2[[]*nodev1.GroupOffset, []*Result] {
	return func(yield func([]*nodev1.GroupOffset, []*Result) bool) {
		var partitions []*nodev1.GroupOffset
		var results []*Result
		bytes := 0
		for item := range items {
			size := len(item.partition.GetTopic()) + len(item.partition.GetMetadata())
			if len(partitions) == record.MaxCommitOffsets || bytes+size > record.MaxCommitBytes {
				if !yield(partitions, results) {
					return
				}
				partitions, results = nil, nil
				bytes = 0
			}
			partitions = append(partitions, item.partition)
			results = append(results, item.result)
			bytes += size
		}
		yield(partitions, results)
	}
}

// offsetResponse is a node's response that may refuse the whole call.
type offsetResponse interface{ GetError() *nodev1.KafkaError }

// offsetCall calls the leader. It also reports whether an attempt before the last may have made the change.
func (r *request) offsetCall(ctx context.Context, kind leader.Kind, method string, req any, resp offsetResponse) (wasRepeated bool, _ error) {
	call := r.leaderCall(kind)
	err := call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return conn.Invoke(ctx, method, req, resp, grpc.StaticMethod())
	})
	return call.IsOutcomeUnknown(), cmp.Or(err, kafkaerr.FromProto(resp.GetError()))
}

// offsetCodes returns the codes of the n partitions of a call.
func (r *request) offsetCodes(refusals []*nodev1.OffsetRefusal, n int, group string) []int16 {
	codes := make([]int16, n)
	for _, refusal := range refusals {
		code := r.code(kafkaerr.FromProto(refusal.GetError()), group)
		for _, i := range refusal.GetIndexes() {
			if uint64(i) < uint64(n) {
				codes[i] = code
			}
		}
	}
	return codes
}
