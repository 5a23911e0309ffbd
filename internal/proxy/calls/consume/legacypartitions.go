package consume

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// FetchedPartitions is a node's response. It has a partition for each requested one, and their sizes add up to Records.
type FetchedPartitions struct {
	nodev1.FetchPartitionsResponse
}

// Free releases the memory of Records.
func (f *FetchedPartitions) Free() { f.Records = nil }

// FetchPartitions is FetchScattered for a caller that needs the records in one piece. It copies them.
func (svc *Service) FetchPartitions(ctx context.Context, principal string, req *nodev1.FetchPartitionsRequest, servedBy *string) (*FetchedPartitions, error) {
	scattered, err := svc.FetchScattered(ctx, principal, req, servedBy)
	if err != nil {
		return nil, err
	}
	defer scattered.Free()
	joined := new(FetchedPartitions)
	proto.Merge(&joined.FetchPartitionsResponse, &scattered.Summary)
	joined.Records = slices.Concat(slices.Concat(scattered.Records...)...)
	return joined, nil
}
