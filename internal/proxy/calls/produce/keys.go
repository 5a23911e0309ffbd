package produce

import (
	"context"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// AppendKeys handles log.v1.Keys/Append.
func (svc *Service) AppendKeys(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.AppendKeysResponse, error) {
	o, err := svc.writeGroup(ctx, req, record.ParseAppendKeys, servedBy)
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	defer svc.ops.put(o)
	batch := batchResponseOf(o)
	resp := &logv1.AppendKeysResponse{Duplicate: batch.Duplicate, Placements: batch.Placements}
	for i, p := range o.parts {
		partition, last := placement.Last(resp.Placements, i)
		if partition == nil {
			last = p.GetOffset() + uint64(o.group[i].Count) - 1
		}
		resp.Offsets = append(resp.Offsets, last)
		resp.TopicIds = append(resp.TopicIds, p.GetTopicId())
	}
	return resp, nil
}

// DeleteKey handles log.v1.Keys/Delete.
func (svc *Service) DeleteKey(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.DeleteKeyResponse, error) {
	o, err := svc.writeGroup(ctx, req, record.ParseDeleteKey, servedBy)
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	defer svc.ops.put(o)
	return &logv1.DeleteKeyResponse{Offset: uint64(o.offset), Partition: placement.FirstPartition(o.locations), Duplicate: o.isKnownByID}, nil
}
