package relay

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/wire/largerecord"
	"github.com/logd-io/logd/pkg/apierr"
)

// SmallResponseBytes is the largest message that the proxy takes from a node without a reservation.
const SmallResponseBytes = 16 << 10

// maxSmallFetches limits the reads without a reservation, apart from long polls. A node does the work for a refused
// response too, so thousands at once would keep it from serving any.
const maxSmallFetches = 256

// The options of a call to a node, with and without a reservation for its response. gRPC refuses a message by its
// prefix, so nodes of every version can be asked this way.
var (
	AnySize   grpc.CallOption = grpc.EmptyCallOption{}
	SmallOnly                 = grpc.MaxCallRecvMsgSize(SmallResponseBytes)
)

// IsTooLarge returns whether a call has failed only because the proxy had too little memory for the response. Either gRPC
// has refused the node's message, or the node has held back a large record.
func IsTooLarge(err error) bool {
	return status.Code(err) == codes.ResourceExhausted && apierr.ReasonOf(err) == "" || largerecord.Needed(err) > 0
}

// FetchWithin calls fetch, which gets a response that takes up to size bytes of the client's budget, and which must be
// idempotent. fetch passes limit to its calls. If the memory is not free, it first asks for a small response, so that
// small reads do not wait behind large ones and thousands of long polls hold nothing. size need not cover a record above
// 1 MiB: the node names that one's size, and fetch runs again with more memory. The transport counts the response from when
// it gets it.
func (r *Relay) FetchWithin(ctx context.Context, size int, isLongPoll bool, fetch func(limit grpc.CallOption) error) error {
	memory := membudget.From(ctx).Reserve(membudget.Responses)
	defer memory.Release()
	err := r.fetchOrdinary(ctx, &memory, size, isLongPoll, fetch)
	// The next attempt may meet a still larger record, since a key or a queue can change meanwhile.
	for allowed := 0; largerecord.Needed(err) > allowed; {
		allowed = largerecord.Needed(err)
		// The record is in memory twice: in gRPC's frames, and in one piece.
		if err := memory.WaitBriefly(ctx, size+2*allowed); err != nil {
			return WithPushback(ctx, err)
		}
		err = fetch(largerecord.Allow(allowed))
	}
	return err
}

// fetchOrdinary is FetchWithin for a response without a large record.
func (r *Relay) fetchOrdinary(ctx context.Context, memory *membudget.Reservation, size int, isLongPoll bool, fetch func(limit grpc.CallOption) error) error {
	var isReserved bool
	if isLongPoll {
		isReserved = memory.TrySpare(size)
	} else {
		isReserved = memory.Try(size)
	}
	if isReserved {
		return fetch(AnySize)
	}
	canTrySmall := true
	if !isLongPoll {
		canTrySmall = r.smallFetches.TryAcquire(1)
	}
	if canTrySmall {
		err := fetch(SmallOnly)
		if !isLongPoll {
			r.smallFetches.Release(1)
		}
		if !IsTooLarge(err) || largerecord.Needed(err) > 0 {
			return err
		}
	}
	if err := memory.WaitBriefly(ctx, size); err != nil {
		return WithPushback(ctx, err)
	}
	return fetch(AnySize)
}
