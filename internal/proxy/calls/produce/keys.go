package produce

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// AppendKeys handles log.v1.Keys/Append.
func (svc *Service) AppendKeys(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.AppendKeysResponse, error) {
	o, err := svc.writeKeys(ctx, req, record.ParseAppendKeys, servedBy)
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	defer svc.ops.put(o)
	resp := &logv1.AppendKeysResponse{TopicIds: o.topicIDs, Duplicate: o.isKnownByID, Placements: o.placements}
	for i, first := range o.offsets {
		partition, last := placement.Last(o.placements, i)
		if partition == nil {
			last = uint64(first) + uint64(o.group[i].Count) - 1
		}
		resp.Offsets = append(resp.Offsets, last)
	}
	return resp, nil
}

// DeleteKey handles log.v1.Keys/Delete.
func (svc *Service) DeleteKey(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.DeleteKeyResponse, error) {
	o, err := svc.writeKeys(ctx, req, record.ParseDeleteKey, servedBy)
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	defer svc.ops.put(o)
	return &logv1.DeleteKeyResponse{Offset: uint64(o.offset), Partition: placement.FirstPartition(o.locations), Duplicate: o.isKnownByID}, nil
}

// writeKeys returns the appended op of a request. While the leader cannot check a condition, it queues the request again.
// The handler waits between the attempts, so the appender goes on with other clients.
func (svc *Service) writeKeys(ctx context.Context, req *relay.ReceivedMessage, parse func([]byte, int) ([]record.Part, error), servedBy *string) (*op, error) {
	o := svc.ops.get()
	principal, s, err := svc.admit(ctx, func(svc *Service, o *op) (err error) {
		o.group, err = parse(req.Bytes(), svc.cfg.MaxRecordBytes)
		if err != nil {
			return recorderr.Refusal("", err)
		}
		o.size = max(len(req.Bytes()), o.bytes()) + len(o.group)*partCost + opCost // each record has a copy of its key
		return nil
	}, o)
	req.Free()
	if err != nil {
		return nil, err
	}
	group := o.group
	size := o.size
	requestID := o.requestID
	due := o.due
	until := svc.now() + int64(svc.relay.HoldTimeout)
	if due != 0 {
		until = min(until, due)
	}
	for round := 1; ; round++ {
		o.group = slices.Clone(group) // an op drops the records of its parts
		err := svc.commit(ctx, principal, s, o, servedBy)
		if err == nil {
			return o, nil
		}
		// An attempt that the deadline cuts short would turn a clear refusal into an unknown outcome.
		pause := relay.Backoff(round)
		if !errors.As(err, new(apierr.NotSent)) || svc.now()+2*int64(pause) > until {
			return nil, err
		}
		if !svc.sleep(ctx, pause, size) {
			return nil, err
		}
		o = svc.ops.get()
		o.size = size
		o.requestID = requestID
		o.due = due // not until, which would abandon an attempt in flight though its client still waits
	}
}

// sleep pauses a call that keeps size bytes. It returns false if the call must end instead.
func (svc *Service) sleep(ctx context.Context, pause time.Duration, size int) bool {
	// Between attempts the limiter does not count the records, so sleeping calls would have no bound.
	memory := membudget.From(ctx).Reserve(membudget.Requests)
	defer memory.Release()
	if !memory.Try(size) {
		return false
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-svc.relay.Draining().Done():
	}
	return false
}
