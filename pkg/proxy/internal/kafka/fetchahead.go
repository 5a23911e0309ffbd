package kafka

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/limits/membudget"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/proxy/consume"
)

const (
	// aheadMinBytes is the size of a response from which reading ahead is worth a second call.
	aheadMinBytes = 256 << 10
	// aheadLifetime is how long records wait for their request. A slower client gains little from them.
	aheadLifetime = 250 * time.Millisecond
	// aheadSkips is how many chances to read ahead a connection skips after a read that was in vain.
	aheadSkips = 32
)

// aheadState is what a connection knows about reading ahead. A client sends its next Fetch only when it has decoded the
// last response, so it would otherwise take turns with the node. The zero value is ready.
type aheadState struct {
	read      *aheadRead // nil: none
	skipsLeft int
}

// aheadRead is a call for the records that a client will probably ask for next.
type aheadRead struct {
	req    *nodev1.FetchPartitionsRequest
	cancel context.CancelFunc
	// result has no buffer, so its memory has one owner at a time. It is closed when the read has ended.
	result chan aheadResult
}

type aheadResult struct {
	got    *consume.FetchedPartitions
	memory membudget.Reservation
}

func (r *aheadResult) free() {
	if r.got != nil {
		r.got.Free()
	}
	r.memory.Release()
}

// drop ends a read that no request has used, if there is one.
func (s *aheadState) drop() {
	if s.read == nil {
		return
	}
	s.read.cancel()
	for unused := range s.read.result {
		unused.free()
	}
	*s = aheadState{skipsLeft: aheadSkips}
}

// readAhead begins to read what follows a response, if that is likely to pay.
func (f *fetchCall) readAhead(last *consume.FetchedPartitions) {
	state := &f.conn.ahead
	if !hasBacklog(last) || len(last.GetRecords()) < aheadMinBytes {
		return
	}
	if state.skipsLeft > 0 {
		state.skipsLeft--
		return
	}
	memory := membudget.From(f.conn.ctx).Reserve(membudget.Streams)
	size := fetchCopies*f.wantedBytes() + frameItemBytes*len(f.node.Partitions)
	for _, t := range f.topics {
		size += frameItemBytes + len(t.name)
	}
	// As much again must stay spare, or the responses of other clients would shrink for the sake of this one.
	if !memory.TrySpare(2 * size) {
		return
	}
	memory.Set(size)
	ctx, cancel := context.WithCancel(f.conn.ctx)
	state.read = &aheadRead{req: f.requestAfter(last), cancel: cancel, result: make(chan aheadResult)}
	go state.read.run(ctx, f.conn, f.servedBy, memory)
}

// requestAfter predicts the client's next request. The partitions that have got least go first, so that none starves. That
// includes the one at the end of a full response, which could otherwise get the last few bytes every time.
func (f *fetchCall) requestAfter(last *consume.FetchedPartitions) *nodev1.FetchPartitionsRequest {
	results := last.GetPartitions()
	var waiting []*nodev1.FetchPartitionsRequest_Partition
	var servedIndexes []int
	for i, p := range f.node.Partitions {
		if results[i].GetSize() > 0 {
			servedIndexes = append(servedIndexes, i)
		} else {
			waiting = append(waiting, p)
		}
	}
	slices.SortStableFunc(servedIndexes, func(a, b int) int { return cmp.Compare(results[a].GetSize(), results[b].GetSize()) })
	var served []*nodev1.FetchPartitionsRequest_Partition
	for _, i := range servedIndexes {
		p := f.node.Partitions[i]
		served = append(served, &nodev1.FetchPartitionsRequest_Partition{
			Topic: p.GetTopic(), Partition: p.GetPartition(), Offset: int64(results[i].GetAfterRecords()), MaxBytes: p.GetMaxBytes(),
		})
	}
	return &nodev1.FetchPartitionsRequest{
		Topics: f.node.Topics, TopicIds: f.node.TopicIds, Partitions: slices.Concat(waiting, served), Version: f.node.Version,
		MinBytes: uint32(max(f.asked.MinBytes, 0)), MaxBytes: f.node.MaxBytes, Capacity: uint32(f.wantedBytes()),
		CanWait: true, // only a response that is ready has records
	}
}

// run reads, and offers the result for aheadLifetime.
func (a *aheadRead) run(ctx context.Context, c *conn, node string, memory membudget.Reservation) {
	defer close(a.result)
	defer a.cancel()
	got, err := c.server.Reads.FetchPartitions(ctx, c.principal, a.req, &node)
	result := aheadResult{got, memory}
	if err != nil || hasFailure(got) || len(got.GetRecords()) == 0 {
		result.free() // the client's own request finds out why
		return
	}
	ctx, cancel := context.WithTimeout(ctx, aheadLifetime)
	defer cancel()
	select {
	case a.result <- result:
	case <-ctx.Done():
		result.free()
	}
}

// takeAhead returns the response that was read ahead, or nil if a node would not give it now (KF11).
func (f *fetchCall) takeAhead(ctx context.Context) (*consume.FetchedPartitions, error) {
	state := &f.conn.ahead
	if state.read == nil {
		return nil, nil
	}
	defer state.drop()
	order := matchPartitions(state.read.req, &f.node)
	if order == nil {
		return nil, nil
	}
	// The read has begun before this request. A call without records shows what has happened since: a trim, an erasure,
	// a new topic of the same name, a lost permission, or an append.
	now, err := f.ask(ctx, 0, 0)
	if err != nil {
		return nil, err
	}
	defer now.Free()
	defer context.AfterFunc(ctx, state.read.cancel)()
	early, ok := <-state.read.result
	if !ok || hasFailure(now) || now.GetChanges() != early.got.GetChanges() {
		early.free()
		return nil, nil
	}
	for i, p := range early.got.GetPartitions() {
		p.Next = max(p.GetNext(), now.GetPartitions()[order[i]].GetNext())
		p.Lowest = max(p.GetLowest(), now.GetPartitions()[order[i]].GetLowest())
	}
	f.node.Partitions = inOrder(f.node.Partitions, order)
	f.indexes = inOrder(f.indexes, order)
	f.memory = early.memory
	state.read = nil
	return early.got, nil
}

// matchPartitions returns the index in asked of each partition of predicted, or nil if they differ in more than their order.
func matchPartitions(predicted, asked *nodev1.FetchPartitionsRequest) []int {
	hasSameLimits := predicted.GetMinBytes() == asked.GetMinBytes() && predicted.GetMaxBytes() == asked.GetMaxBytes()
	if !hasSameLimits || predicted.GetVersion() != asked.GetVersion() || len(predicted.GetPartitions()) != len(asked.GetPartitions()) {
		return nil
	}
	indexes := make(map[partitionQuery]int, len(asked.GetPartitions()))
	for i, query := range queriesOf(asked) {
		indexes[query] = i
	}
	order := make([]int, 0, len(indexes))
	for _, query := range queriesOf(predicted) {
		i, ok := indexes[query]
		if !ok {
			return nil
		}
		delete(indexes, query) // a partition that is named twice must not stand for another (KF8)
		order = append(order, i)
	}
	return order
}

// partitionQuery is what a request asks of one partition.
type partitionQuery struct {
	partition fetchedPartition
	maxBytes  uint32
	offset    int64
}

func queriesOf(req *nodev1.FetchPartitionsRequest) []partitionQuery {
	topics := fetchedTopicsOf(req)
	queries := make([]partitionQuery, len(req.GetPartitions()))
	for i, p := range req.GetPartitions() {
		queries[i] = partitionQuery{topics.keyOf(p), p.GetMaxBytes(), p.GetOffset()}
	}
	return queries
}

func inOrder[T any](items []T, order []int) []T {
	ordered := make([]T, len(order))
	for i, from := range order {
		ordered[i] = items[from]
	}
	return ordered
}
