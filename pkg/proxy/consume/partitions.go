package consume

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/route"
	"github.com/logd-io/logd/pkg/record"
)

// partitionsWork is how long a node may work on a fetch of partitions, beyond its wait and AttemptTimeout.
const partitionsWork = time.Second

// FetchedPartitions is a node's response. It has a partition for each requested one, and their sizes add up to Records.
type FetchedPartitions struct {
	nodev1.FetchPartitionsResponse
	message relay.ReceivedMessage
}

// Free releases the memory of Records.
func (f *FetchedPartitions) Free() { f.message.Free() }

// FetchPartitions reads for a Kafka client, in its session. It changes the request's position and wait. It prefers the
// follower that *servedBy names, and sets that as Consume does. The caller counts rates and memory.
func (svc *Service) FetchPartitions(ctx context.Context, principal string, req *nodev1.FetchPartitionsRequest, servedBy *string) (*FetchedPartitions, error) {
	s, _, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return nil, err
	}
	// A new session does not ask the leader, so that readers can start without one. The client's offsets say what it has seen.
	req.MinPosition = uint64(s.Position())
	maxWait := time.Duration(req.GetWaitMs()) * time.Millisecond
	waitEnd := time.Now().Add(maxWait)
	ctx, cancel := context.WithTimeout(relay.ForPrincipal(ctx, principal), maxWait+svc.relay.HoldTimeout)
	defer cancel()
	r := svc.reader(topic{}, routingKey(ctx))
	r.servedBy = servedBy
	r.extraTime = maxWait + partitionsWork
	r.prefer(*servedBy)
	got := new(FetchedPartitions)
	err = withinCallRate(ctx, func() error {
		return r.tryNodes(ctx, func(ctx context.Context, up route.Upstream, _ bool) error {
			// Rounding down would end the wait early.
			req.WaitMs = uint32(max(time.Until(waitEnd)+time.Millisecond-1, 0).Milliseconds())
			return r.fetchPartitionsFrom(ctx, up, req, got)
		})
	})
	if err != nil {
		got.Free()
		return nil, s.Explain(err)
	}
	s.Confirm(record.Position(got.GetPosition()), false, 0)
	return got, nil
}

// fetchPartitionsFrom asks one node. If that leaves the table meanwhile, it returns errClosed at once, so that a frozen
// follower does not hold the fetch for all of its wait.
func (r *reader) fetchPartitionsFrom(ctx context.Context, up route.Upstream, req *nodev1.FetchPartitionsRequest, got *FetchedPartitions) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer r.svc.leaving.notify(r, up, func() { cancel(errClosed) })()
	defer r.svc.expectResponse(time.Duration(req.GetWaitMs()) * time.Millisecond)()
	err := up.Conn().Invoke(ctx, nodev1.Kafka_FetchPartitions_FullMethodName, req, &got.message, relay.NodeCodec())
	switch {
	case err == nil:
		return got.decode(len(req.GetPartitions()))
	case errors.Is(context.Cause(ctx), errClosed):
		r.reload()
		return errClosed
	}
	return err
}

// withinCallRate repeats a call for as long as a node refuses it for a rate. Kafka's clients expect a delay, not an error.
func withinCallRate(ctx context.Context, call func() error) error {
	for {
		if err := call(); !relay.AwaitRate(ctx, err) || ctx.Err() != nil {
			return err
		}
	}
}

// prefer chooses a node for the first attempt, if it is among the followers that reads go to first.
func (r *reader) prefer(id string) {
	followers := r.table.Local
	if len(followers) == 0 {
		followers = r.table.Followers
	}
	if i := slices.IndexFunc(followers, func(up route.Upstream) bool { return up.ID() == id }); i >= 0 {
		r.chosen = followers[i]
	}
}

// decode parses the message without copying its records, which are its first field.
func (f *FetchedPartitions) decode(partitions int) error {
	message := f.message.Bytes()
	num, typ, tagSize := protowire.ConsumeTag(message)
	if num != 1 || typ != protowire.BytesType {
		return record.ErrMalformedFetch
	}
	records, size := protowire.ConsumeBytes(message[tagSize:])
	if size < 0 || proto.Unmarshal(message[tagSize+size:], &f.FetchPartitionsResponse) != nil {
		return record.ErrMalformedFetch
	}
	f.Records = records
	var total uint64
	for _, p := range f.GetPartitions() {
		total += uint64(p.GetSize())
	}
	if len(f.GetPartitions()) != partitions || total != uint64(len(records)) {
		return record.ErrMalformedFetch
	}
	return nil
}
