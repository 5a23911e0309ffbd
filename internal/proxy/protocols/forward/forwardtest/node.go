package forwardtest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// append applies r to the shared log, as the real state machine does.
func (c *Cluster) append(n *Node, r *nodev1.AppendRequest, maxRecord int) (*nodev1.AppendResponse, error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.Leader != n.id {
		return nil, c.notLeader()
	}
	c.checkParts(r)
	p := c.Producers[string(r.ProducerId)]
	id := fmt.Sprintf("%x/%d/%d", r.ProducerId, r.Epoch, r.FirstSequence)
	raw, _ := proto.MarshalOptions{Deterministic: true}.Marshal(r)
	if old, ok := c.seen[id]; ok && string(old) != string(raw) {
		c.t.Errorf("batch %s was sent with different bytes", id)
	}
	c.seen[id] = raw
	switch {
	case p == nil && r.FirstSequence != 0:
		return nil, apierr.UnknownProducer{}
	case p == nil:
		p = &Producer{Epoch: r.Epoch}
		c.Producers[string(r.ProducerId)] = p
	case r.Epoch < p.Epoch:
		return nil, apierr.Fenced{Epoch: p.Epoch}
	case r.Epoch > p.Epoch:
		if r.FirstSequence != 0 {
			return nil, apierr.SequenceGap{Want: 0, Got: r.FirstSequence}
		}
		*p = Producer{Epoch: r.Epoch}
	}
	for _, b := range p.Last {
		if b.FirstSequence == r.FirstSequence {
			resp := proto.CloneOf(b)
			resp.Duplicate = true
			return resp, nil
		}
	}
	if r.FirstSequence != p.Next {
		return nil, apierr.SequenceGap{Want: p.Next, Got: r.FirstSequence}
	}
	resp := &nodev1.AppendResponse{FirstSequence: r.FirstSequence, Count: r.Count}
	refusal := c.appendParts(resp, r.Parts, maxRecord)
	resp.Position = uint64(len(c.Records))
	p.Next += uint64(r.Count)
	p.Last = append(p.Last, resp)
	if len(p.Last) > 5 {
		p.Last = p.Last[1:]
	}
	c.Batches = append(c.Batches, int(r.Count))
	c.wake()
	if refusal != nil && c.RefusalEndsStream {
		return nil, refusal
	}
	return resp, nil
}

// notLeader returns the NOT_LEADER error. Mu is held.
func (c *Cluster) notLeader() error {
	e := apierr.NotLeader{Leader: c.Leader, Term: c.term}
	if c.Leader != "" {
		e.Address = c.Leader + ":8400"
	}
	return e
}

// AppendKafka is Append. It does not check Kafka's sequences.
func (n *Node) AppendKafka(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	return n.Append(s)
}

func (n *Node) Append(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	md, _ := metadata.FromIncomingContext(s.Context())
	var refused <-chan error
	var header metadata.MD
	n.Set(func() {
		n.Metadata = append(n.Metadata, md)
		n.Streams++
		header = metadata.Pairs(record.MetadataMaxRecordSize, strconv.Itoa(cmp.Or(n.MaxRecord, record.MaxBytes)))
		if n.OnStream != nil {
			refused = n.OnStream(md.Get(record.MetadataPrincipal)[0])
		}
	})
	select {
	case err := <-refused:
		return err
	default:
	}
	if err := s.SendHeader(header); err != nil {
		return err
	}
	type received struct {
		r   *nodev1.AppendRequest
		err error
	}
	reqs := make(chan received)
	go func() {
		for {
			r, err := s.Recv()
			select {
			case reqs <- received{r, err}:
			case <-s.Context().Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	for {
		n.Mu.Lock()
		dead := n.dead
		n.Mu.Unlock()
		var q received
		select {
		case q = <-reqs:
		case err := <-refused:
			return err
		case <-dead:
			return ErrCut
		case <-s.Context().Done():
			return s.Context().Err()
		}
		if q.err != nil {
			if errors.Is(q.err, io.EOF) {
				return nil
			}
			return q.err
		}
		if err := n.checkAlive(s.Context()); err != nil {
			return err
		}
		n.Mu.Lock()
		before := n.OnAppend
		after := n.OnAcked
		maxRecord := n.MaxRecord
		n.Appends++
		n.Mu.Unlock()
		if before != nil {
			if err := before(q.r); err != nil {
				return err
			}
		}
		resp, err := n.c.append(n, q.r, maxRecord)
		if err != nil {
			return err
		}
		if after != nil {
			if err := after(q.r); err != nil {
				return err
			}
		}
		if err := n.checkAlive(s.Context()); err != nil {
			return err
		}
		if err := s.Send(resp); err != nil {
			return err
		}
	}
}
