package kafka

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/consume"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

const (
	// aheadMinBytes is the size of a response from which reading ahead is worth a second call.
	aheadMinBytes = 256 << 10
	// aheadLifetime is how long records wait for their request. A slower client gains little from them.
	aheadLifetime = 250 * time.Millisecond
	// aheadSkips is how many chances to read ahead a connection skips after a read that was in vain.
	aheadSkips = 32
	// aheadQuickTime is how soon a client must be back for two responses to be read ahead. Both must be taken within
	// aheadLifetime.
	aheadQuickTime = aheadLifetime / 4
)

// aheadState is what a connection knows about reading ahead. A client sends its next Fetch only when it has decoded the
// last response, so it would otherwise take turns with the node.
//
// With one read ahead, the two would still wait for each other at every response: the node could begin the next one only
// when the client asks, and the client would wait whenever the node needs longer. With two, the node goes straight on.
// The zero value is ready.
type aheadState struct {
	reads       []*aheadRead // in the order in which the client should ask for them
	respondedAt time.Time    // when the connection has last read ahead of a response; zero after a read in vain
	skipsLeft   int
}

// aheadRead is a call for the records that a client will probably ask for.
type aheadRead struct {
	plan, nextPlan *aheadPlan
	cancel         context.CancelFunc
	// result has no buffer, so its memory has one owner at a time. It is closed when the read has ended.
	result chan aheadResult
}

// aheadPlan says what to read. It follows from the response before, so the reads of a connection run one at a time.
type aheadPlan struct {
	known chan struct{}                  // closed once the other fields are set
	req   *nodev1.FetchPartitionsRequest // nil: nothing is worth reading
	node  string
}

type aheadResult struct {
	got    *consume.ScatteredPartitions
	memory membudget.Reservation
}

func (r *aheadResult) free() {
	if r.got != nil {
		r.got.Free()
	}
	r.memory.Release()
}

// stop ends the reads that no request has used.
func (s *aheadState) stop() {
	for _, read := range s.reads {
		read.cancel()
	}
	for _, read := range s.reads {
		for unused := range read.result {
			unused.free()
		}
	}
	s.reads = nil
}

// drop is stop for reads that were in vain.
func (s *aheadState) drop() {
	if len(s.reads) > 0 {
		s.stop()
		*s = aheadState{skipsLeft: aheadSkips}
	}
}

// isWorthFollowing reports whether reading ahead of a response is likely to pay.
func isWorthFollowing(got *consume.ScatteredPartitions) bool {
	return hasBacklog(got) && got.Size >= aheadMinBytes
}

// readAhead begins to read what follows a response, if that is likely to pay.
func (f *fetchCall) readAhead(last *consume.ScatteredPartitions) {
	state := &f.conn.ahead
	if !isWorthFollowing(last) {
		state.stop() // a read behind this response has nothing to do
		return
	}
	if state.skipsLeft > 0 {
		state.skipsLeft--
		return
	}
	depth := 1
	if time.Since(state.respondedAt) < aheadQuickTime {
		depth = 2
	}
	state.respondedAt = time.Now()
	for len(state.reads) < depth {
		memory, ok := f.reserveAhead()
		if !ok {
			return
		}
		ctx, cancel := context.WithCancel(f.conn.ctx)
		read := &aheadRead{plan: f.planAhead(last), nextPlan: &aheadPlan{known: make(chan struct{})}, cancel: cancel, result: make(chan aheadResult)}
		state.reads = append(state.reads, read)
		go read.run(ctx, f.conn, memory)
	}
}

// reserveAhead gets the memory for one more response, if that is spare.
func (f *fetchCall) reserveAhead() (_ membudget.Reservation, ok bool) {
	memory := membudget.From(f.conn.ctx).Reserve(membudget.Streams)
	size := fetchMemory(f.wantedBytes()) + frameItemBytes*len(f.node.Partitions)
	for _, t := range f.topics {
		size += frameItemBytes + len(t.name)
	}
	// As much again must stay spare, or the responses of other clients would shrink for the sake of this one.
	if !memory.TrySpare(2 * size) {
		return memory, false
	}
	memory.Set(size)
	return memory, true
}

// planAhead returns the plan of a read that follows a response and the reads that have begun already.
func (f *fetchCall) planAhead(last *consume.ScatteredPartitions) *aheadPlan {
	if reads := f.conn.ahead.reads; len(reads) > 0 {
		return reads[len(reads)-1].nextPlan
	}
	req := requestAfter(&f.node, last)
	req.MinBytes = uint32(max(f.asked.MinBytes, 0)) // poll may have lowered it
	req.Capacity = uint32(f.wantedBytes())
	plan := &aheadPlan{known: make(chan struct{}), req: req, node: f.servedBy}
	close(plan.known)
	return plan
}

// requestAfter predicts the request that follows a response. The partitions that have got least go first, so that none
// starves. That includes the one at the end of a full response, which could otherwise get the last few bytes every time.
func requestAfter(req *nodev1.FetchPartitionsRequest, got *consume.ScatteredPartitions) *nodev1.FetchPartitionsRequest {
	results := got.Summary.GetPartitions()
	var waiting []*nodev1.FetchPartitionsRequest_Partition
	var servedIndexes []int
	for i, p := range req.GetPartitions() {
		if results[i].GetSize() > 0 {
			servedIndexes = append(servedIndexes, i)
		} else {
			waiting = append(waiting, p)
		}
	}
	slices.SortStableFunc(servedIndexes, func(a, b int) int { return cmp.Compare(results[a].GetSize(), results[b].GetSize()) })
	var served []*nodev1.FetchPartitionsRequest_Partition
	for _, i := range servedIndexes {
		p := req.GetPartitions()[i]
		served = append(served, &nodev1.FetchPartitionsRequest_Partition{
			Topic: p.GetTopic(), Partition: p.GetPartition(), Offset: int64(results[i].GetAfterRecords()), MaxBytes: p.GetMaxBytes(),
		})
	}
	return &nodev1.FetchPartitionsRequest{
		Topics: req.GetTopics(), TopicIds: req.GetTopicIds(), Partitions: slices.Concat(waiting, served), Version: req.GetVersion(),
		MinBytes: req.GetMinBytes(), MaxBytes: req.GetMaxBytes(), Capacity: req.GetCapacity(), ReadCommitted: req.GetReadCommitted(),
		CanWait: true, // only a response that is ready has records
	}
}

// run reads, and offers the result for aheadLifetime.
func (a *aheadRead) run(ctx context.Context, c *conn, memory membudget.Reservation) {
	defer close(a.result)
	defer a.cancel()
	result := aheadResult{memory: memory}
	if !a.fetch(ctx, c, &result) {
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

// fetch follows the plan, and makes the next one. It reports whether the result has records, and no failure.
func (a *aheadRead) fetch(ctx context.Context, c *conn, result *aheadResult) bool {
	defer close(a.nextPlan.known)
	<-a.plan.known // stop cancels all reads together, so the one before ends too
	if a.plan.req == nil {
		return false
	}
	node := a.plan.node
	var err error
	result.got, err = c.server.Reads.FetchScattered(ctx, c.principal, a.plan.req, &node)
	if err != nil {
		return false
	}
	if isWorthFollowing(result.got) {
		a.nextPlan.req = requestAfter(a.plan.req, result.got)
		a.nextPlan.node = node
	}
	return result.got.Size > 0 && !hasFailure(result.got)
}

// takeAhead returns the response that was read ahead, or nil if a node would not give it now (KF11).
func (f *fetchCall) takeAhead(ctx context.Context) (*consume.ScatteredPartitions, error) {
	state := &f.conn.ahead
	if len(state.reads) == 0 {
		return nil, nil
	}
	got, err := f.take(ctx, state.reads[0])
	if got == nil {
		state.drop()
		return nil, err
	}
	state.reads = slices.Delete(state.reads, 0, 1)
	return got, nil
}

// take is takeAhead for the oldest read, whose plan is known.
func (f *fetchCall) take(ctx context.Context, read *aheadRead) (*consume.ScatteredPartitions, error) {
	order := matchPartitions(read.plan.req, &f.node)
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
	defer context.AfterFunc(ctx, read.cancel)()
	early, ok := <-read.result
	if !ok || hasFailure(now) || now.Summary.GetChanges() != early.got.Summary.GetChanges() {
		early.free()
		return nil, nil
	}
	for i, p := range early.got.Summary.GetPartitions() {
		current := now.Summary.GetPartitions()[order[i]]
		stable := max(p.GetNext()-p.GetUndecided(), current.GetNext()-current.GetUndecided())
		p.Next = max(p.GetNext(), current.GetNext())
		p.Undecided = p.GetNext() - stable
		p.Lowest = max(p.GetLowest(), current.GetLowest())
	}
	f.node.Partitions = inOrder(f.node.Partitions, order)
	f.indexes = inOrder(f.indexes, order)
	f.memory = early.memory
	return early.got, nil
}

// matchPartitions returns the index in asked of each partition of predicted, or nil if they differ in more than their order.
func matchPartitions(predicted, asked *nodev1.FetchPartitionsRequest) []int {
	hasSameLimits := predicted.GetMinBytes() == asked.GetMinBytes() && predicted.GetMaxBytes() == asked.GetMaxBytes()
	hasSameView := predicted.GetVersion() == asked.GetVersion() && predicted.GetReadCommitted() == asked.GetReadCommitted()
	if !hasSameLimits || !hasSameView || len(predicted.GetPartitions()) != len(asked.GetPartitions()) {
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
