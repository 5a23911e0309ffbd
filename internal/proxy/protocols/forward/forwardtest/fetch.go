package forwardtest

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// view is the state of a topic that a node reports to one caller at one moment.
type view struct {
	c            *Cluster
	topic        *topic
	id           uint64 // of the topic
	lowest, next uint64 // offsets
	position     uint64 // the node's position
	leads, lags  bool
	errNoLeader  error // the refusal while no node leads
	grew         chan struct{}
}

// viewOf returns n's view of the named topic. If id is not 0, the topic must have that id.
func (n *Node) viewOf(name string, id uint64) (view, error) {
	n.Mu.Lock()
	lag := n.Lag
	lowest := n.Lowest
	n.Mu.Unlock()
	c := n.c
	c.Mu.Lock()
	defer c.Mu.Unlock()
	all := uint64(len(c.Records))
	t := c.topics[name]
	v := view{
		c: c, topic: t, position: all - min(all, lag),
		leads: c.Leader == n.id, lags: min(all, lag) > 0, grew: c.Grew,
	}
	switch missing := t == nil || id != 0 && id != t.id; {
	case missing && v.leads:
		return v, apierr.TopicNotFound{Topic: name}
	case missing, t.id != defaultTopicID && lag > 0 && v.position <= t.created:
		return v, apierr.Behind{Visible: v.position}
	}
	v.lowest, v.next = t.lowest, c.nextAt(t, v.position)
	if t.id == defaultTopicID {
		v.lowest = max(v.lowest, c.Lowest, lowest)
	}
	v.id = t.id
	if c.Leader == "" {
		v.errNoLeader = c.notLeader()
	}
	return v, nil
}

// check returns the refusal of r, or nil.
func (v view) check(r *nodev1.FetchRequest) error {
	switch {
	case r.Linearizable && v.errNoLeader != nil:
		return v.errNoLeader
	case r.Linearizable && v.lags:
		return apierr.Behind{Visible: v.position}
	case r.Linearizable && r.Offset >= v.next:
		return v.outOfRange(r.Offset)
	case r.MinPosition > v.position, !v.leads && r.Offset > v.next:
		return apierr.Behind{Visible: v.position}
	case r.Offset > v.next, r.Offset < v.lowest:
		return v.outOfRange(r.Offset)
	}
	return nil
}

func (v view) outOfRange(offset uint64) error {
	return apierr.OutOfRange{Offset: offset, Lowest: v.lowest, Next: v.next}.At(v.position)
}

// batchStart returns the offset at which the batch with the record at offset begins. Nodes send
// whole batches.
func (v view) batchStart(offset uint64) uint64 {
	v.c.Mu.Lock()
	defer v.c.Mu.Unlock()
	for offset < v.next && offset%3 != 0 && v.c.positionOf(v.topic, offset-1)+1 == v.c.positionOf(v.topic, offset) {
		offset--
	}
	return offset
}

// batch returns a batch that begins at the given offset and has at most the given number of records. It ends early
// where the positions of the records are not consecutive.
func (v view) batch(first, maxRecords uint64) *nodev1.Batch {
	v.c.Mu.Lock()
	defer v.c.Mu.Unlock()
	b := &nodev1.Batch{FirstOffset: first}
	at := v.c.positionOf(v.topic, first)
	b.Timestamp = int64(first) // the batch at offset 0 has none
	if at != first {
		b.Position = &at
	}
	for i := uint64(0); i < min(maxRecords, v.next-first) && v.c.positionOf(v.topic, first+i) == at+i; i++ {
		b.Records = append(b.Records, testutil.Batch(v.c.Records[at+i])...)
		b.Count++
	}
	return b
}

func (v view) response(batches ...*nodev1.Batch) *nodev1.FetchResponse {
	return &nodev1.FetchResponse{Batches: batches, Visible: v.position, TopicId: v.id}
}

func (n *Node) recordFetch(ctx context.Context, r *nodev1.FetchRequest) error {
	if err := n.checkAlive(ctx); err != nil {
		return err
	}
	md, _ := metadata.FromIncomingContext(ctx)
	n.Mu.Lock()
	n.Metadata = append(n.Metadata, md)
	n.Fetches = append(n.Fetches, r)
	hook := n.OnFetch
	n.Mu.Unlock()
	if hook != nil {
		return hook(r)
	}
	return nil
}

// open begins a read, and returns the view or the refusal.
func (n *Node) open(ctx context.Context, r *nodev1.FetchRequest) (view, error) {
	if err := n.recordFetch(ctx, r); err != nil {
		return view{}, err
	}
	v, err := n.viewOf(r.Topic, r.TopicId)
	if v.leads && r.MinPosition > v.position { // a node looks at the position before the topic
		return v, apierr.PositionUnknown{Visible: v.position}
	}
	if err != nil {
		return v, err
	}
	return v, v.check(r)
}

func (n *Node) FetchTopic(ctx context.Context, r *nodev1.FetchRequest) (*nodev1.FetchResponse, error) {
	v, err := n.open(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case r.Offset < v.next:
		return v.response(v.batch(v.batchStart(r.Offset), 3)), nil
	case v.leads:
		return nil, v.outOfRange(r.Offset)
	}
	return nil, apierr.Behind{Visible: v.position}
}

func (n *Node) FetchTopicStream(r *nodev1.FetchRequest, s grpc.ServerStreamingServer[nodev1.FetchResponse]) error {
	var passes bool
	n.Set(func() { passes = n.PassesTails })
	if passes {
		return n.passToTest(r, s)
	}
	ctx := s.Context()
	v, err := n.open(ctx, r)
	if err != nil {
		return err
	}
	at := v.batchStart(r.Offset)
	beat := time.NewTicker(time.Duration(r.HeartbeatMs) * time.Millisecond)
	defer beat.Stop()
	n.Mu.Lock()
	end := n.tailsEnd
	n.Mu.Unlock()
	if at == v.next { // the caller learns the topic's id at once
		if err := s.Send(v.response()); err != nil {
			return err
		}
	}
	for {
		if err := n.checkAlive(ctx); err != nil {
			return err
		}
		v, err = n.viewOf(r.Topic, v.id)
		if err != nil {
			return err
		}
		n.Mu.Lock() // lock after n.viewOf, so that a test's settings apply to the records that it appends next
		dead := n.dead
		edit := n.OnBatch
		noBeat := n.NoHeartbeat
		n.Mu.Unlock()
		if at < v.next {
			b := v.batch(at, 7)
			at += uint64(b.Count)
			if edit != nil {
				b = edit(b)
			}
			if b == nil {
				return ErrCut
			}
			if err := s.Send(v.response(b)); err != nil {
				return err
			}
			continue
		}
		select {
		case <-v.grew:
		case <-beat.C:
			if noBeat {
				continue
			}
			if err := s.Send(v.response()); err != nil {
				return err
			}
		case <-end.done:
			return end.err
		case <-dead:
			return ErrCut
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (n *Node) TopicOffsets(ctx context.Context, r *nodev1.OffsetsRequest) (*nodev1.OffsetsResponse, error) {
	if err := n.checkAlive(ctx); err != nil {
		return nil, err
	}
	v, err := n.viewOf(r.Topic, 0)
	if err != nil {
		return nil, err
	}
	resp := &nodev1.OffsetsResponse{Lowest: v.lowest, Visible: v.position, TopicId: v.id, Next: &v.next}
	if r.Time != nil {
		resp.AtTime = proto.Uint64(v.next / 2)
	}
	return resp, nil
}
