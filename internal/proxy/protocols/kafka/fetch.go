package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/consume"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

const (
	// fetchCallWait is the longest that one call waits at a node. A stuck node shows only after that.
	fetchCallWait = 2 * time.Second
	// fetchMinDelay is how long a request may wait for its rate or for memory, however short its own wait is.
	fetchMinDelay = 500 * time.Millisecond
)

// fetchState is what a connection keeps between its Fetch requests. The zero value is ready.
type fetchState struct {
	// backlogAt is the node at which the last response has left records. It has their chunks in its caches.
	backlogAt string
	// first begins the next response, since a limit has left its records out of the last one. Nil: any partition may.
	first    *fetchedPartition
	backlogs backlogState
}

// fetchCall is one Fetch request.
type fetchCall struct {
	*request
	asked    *kmsg.FetchRequest
	node     nodev1.FetchPartitionsRequest
	topics   fetchedTopics // those of node
	indexes  []int         // for each partition of node, its index among all partitions of asked
	deadline time.Time
}

func (r *request) fetch(ctx context.Context, req *kmsg.FetchRequest) (response, error) {
	if req.SessionID != 0 && req.SessionEpoch > 0 {
		// Such a request has only the partitions that have changed.
		err := kafkaerr.New(kerr.FetchSessionIDNotFound, "logd has no fetch sessions")
		return &kmsg.FetchResponse{ErrorCode: r.code(err, "")}, nil
	}
	f, err := r.newFetchCall(ctx, req)
	if err != nil {
		return nil, err
	}
	if len(f.node.Partitions) == 0 {
		return kmsg.NewPtrFetchResponse(), nil
	}
	// A client may leave its response unread for long, which must not take the memory of other clients' short calls.
	r.memory.Release()
	r.memory = membudget.From(ctx).Reserve(membudget.Streams)
	got, err := f.poll(ctx)
	if err != nil {
		r.conn.fetches.backlogAt = ""
		r.conn.ahead.drop()
		return f.refuse(r.readFailureCode(ctx, err)), nil
	}
	if f.conn.fetches.backlogAt != "" { // a client that takes only one response needs nothing more
		f.readAhead(got)
	}
	f.remember(got)
	r.Relay.Rates.ChargeStreamed(r.principal, got.Size)
	return f.respond(got), nil
}

// readFailureCode returns the code for all partitions of a read that has failed as a whole.
func (r *request) readFailureCode(ctx context.Context, err error) int16 {
	if ctx.Err() != nil && !r.isOverdue() {
		return kerr.NotLeaderForPartition.Code // a client that leaves and a drain are not worth a line in the log
	}
	return r.code(err, "")
}

func (r *request) newFetchCall(ctx context.Context, req *kmsg.FetchRequest) (*fetchCall, error) {
	f := &fetchCall{request: r, asked: req}
	if err := f.selectTopics(ctx); err != nil {
		return nil, err
	}
	f.topics = fetchedTopicsOf(&f.node)
	f.node.MinBytes = uint32(max(req.MinBytes, 0))
	f.node.MaxBytes = uint32(max(req.MaxBytes, 0))
	f.node.Version = int32(r.version)
	f.node.ReadCommitted = req.IsolationLevel == 1
	state := &r.conn.fetches
	rotation := 0 // how many of the client's first partitions the node gets last
	var all []*nodev1.FetchPartitionsRequest_Partition
	for i, t := range req.Topics {
		partitions := make([]nodev1.FetchPartitionsRequest_Partition, len(t.Partitions))
		for j := range partitions {
			p := &t.Partitions[j]
			if state.first != nil && *state.first == (fetchedPartition{f.topics[i], p.Partition}) {
				rotation = len(all)
			}
			partitions[j] = nodev1.FetchPartitionsRequest_Partition{
				Topic: uint32(i), Partition: p.Partition, Offset: p.FetchOffset, MaxBytes: uint32(max(p.PartitionMaxBytes, 0)),
			}
			all = append(all, &partitions[j])
		}
	}
	f.node.Partitions = slices.Concat(all[rotation:], all[:rotation])
	f.indexes = make([]int, len(all))
	for i := range f.indexes {
		f.indexes[i] = (i + rotation) % len(all)
	}
	f.deadline = time.Now().Add(state.backlogs.shortenWait(f, time.Duration(req.MaxWaitMillis)*time.Millisecond))
	return f, nil
}

// poll asks the nodes until a response is ready, or the client's wait is over. It holds no memory while it waits for
// records.
func (f *fetchCall) poll(ctx context.Context) (*consume.ScatteredPartitions, error) {
	mayRead, err := f.Relay.Rates.WaitRead(ctx, f.principal, f.maxDelay())
	if err != nil {
		return nil, err
	}
	if !mayRead {
		f.conn.ahead.drop()
		return f.ask(ctx, 0, 0) // the client still gets high watermarks and errors
	}
	f.servedBy = f.conn.fetches.backlogAt
	if got, err := f.takeAhead(ctx); got != nil || err != nil {
		return got, err
	}
	capacity := 0 // until records exist
	if f.servedBy != "" {
		capacity = f.reserve(ctx, 0)
	}
	for {
		left := time.Until(f.deadline)
		var wait time.Duration
		f.node.CanGrow = capacity == 0
		if f.node.CanGrow {
			wait = min(left, fetchCallWait)
		}
		f.node.CanWait = wait < left
		got, err := f.ask(ctx, max(capacity, fetchFreeBytes), wait)
		if err != nil {
			return nil, err
		}
		switch needed := int(got.Summary.GetNeededCapacity()); {
		case needed > capacity:
			capacity = f.reserve(ctx, needed)
			if capacity < needed {
				return got, nil // the client asks again, and another partition then goes first
			}
			f.node.MinBytes = min(f.node.MinBytes, 1) // the node has found enough
		case got.Summary.GetIsReady() || !f.node.CanWait:
			return got, nil
		default:
			capacity = 0
			f.memory.Release()
			if !got.Summary.GetHasMore() {
				f.servedBy = "" // a node that is cut off from the leader would keep the client waiting
			}
		}
		got.Free()
	}
}

func (f *fetchCall) maxDelay() time.Duration { return max(time.Until(f.deadline), fetchMinDelay) }

func (f *fetchCall) ask(ctx context.Context, capacity int, wait time.Duration) (*consume.ScatteredPartitions, error) {
	f.node.Capacity = uint32(capacity)
	f.node.WaitMs = uint32(max(wait+time.Millisecond-1, 0).Milliseconds())
	return f.Reads.FetchScattered(ctx, f.principal, &f.node, &f.servedBy)
}

// remember prepares the connection's next request.
func (f *fetchCall) remember(got *consume.ScatteredPartitions) {
	state := &f.conn.fetches
	state.backlogAt = ""
	if hasBacklog(got) {
		state.backlogAt = f.servedBy
	}
	state.first = nil
	if got.Summary.NextFirst != nil {
		p := f.node.Partitions[got.Summary.GetNextFirst()%uint32(len(f.node.Partitions))]
		state.first = new(f.topics.keyOf(p))
	}
	state.backlogs.note(f, got)
}

// hasBacklog reports whether the node of a response should serve the next one too. Another node may be able to serve a
// partition that has failed.
func hasBacklog(got *consume.ScatteredPartitions) bool {
	return got.Summary.GetHasMore() && !hasFailure(got)
}

func hasFailure(got *consume.ScatteredPartitions) bool {
	return slices.ContainsFunc(got.Summary.GetPartitions(), func(p *nodev1.FetchPartitionsResponse_Partition) bool { return p.GetError() != nil })
}
