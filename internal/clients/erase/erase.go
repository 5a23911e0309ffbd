// Package erase asks the leader for an erasure, and waits until its records have left the members' files. The commands and the Go
// client share it. The leader finds the records and their copies.
package erase

import (
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxRanges is the most ranges that a node accepts in one call.
const maxRanges = 10_000

// IsPlaceholder reports whether r stands for an erased record.
func IsPlaceholder(r *logv1.Record) bool { return recorderr.IsPlaceholder(r) }

// Selection names records by exactly one of Offsets, Keys and All. With a bare name, Keys and All cover every partition (KF10).
type Selection struct {
	Topic   string
	TopicID uint64 // 0: whichever topic has the name
	Offsets offsets.Set
	Keys    [][]byte
	All     bool
}

// Result is what an erasure or its preview has found.
type Result struct {
	ID        uint64 // 0 in a preview
	ClusterID string
	// Selection has the id that the topic had. With it, an erasure after a preview cannot hit a new topic of the same name.
	Selection  Selection
	Topics     []*logv1.ErasedRecords
	AbsentKeys [][]byte // the selected keys that had no record to erase
	Incomplete error    // why a copy or a key stays
}

// Records returns how many records were found, including copies.
func (r *Result) Records() (count uint64) {
	for _, t := range r.Topics {
		count += offsets.FromAPI(t.GetRanges()).Count()
	}
	return count
}

// anySize lets a response list any number of ranges.
var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// Erase erases the selected records and their copies. After an error, the same selection erases what is left.
func (c *Cluster) Erase(ctx context.Context, s Selection) (*Result, error) {
	return c.search(ctx, s, func(ctx context.Context, req *logv1.EraseRequest) (*logv1.EraseResponse, error) {
		return c.topics().Erase(ctx, req, anySize)
	})
}

// Preview returns what Erase would erase now, and changes nothing.
func (c *Cluster) Preview(ctx context.Context, s Selection) (*Result, error) {
	return c.search(ctx, s, func(ctx context.Context, req *logv1.EraseRequest) (*logv1.EraseResponse, error) {
		resp, err := c.topics().GetErasure(ctx, &logv1.GetErasureRequest{Preview: req}, anySize)
		if info, _ := apierr.From(err); info.Metadata[apierr.KeyField] == "erasure_id" { // it knows no preview
			return nil, protocol.TooOld("the server")
		}
		return resp.GetPreview(), err
	})
}

type searchCall func(context.Context, *logv1.EraseRequest) (*logv1.EraseResponse, error)

func (c *Cluster) search(ctx context.Context, s Selection, send searchCall) (*Result, error) {
	if s.TopicID == 0 { // by name alone, a retry could erase the same offsets of a new topic
		t, err := c.Describe(ctx, s.Topic)
		if err != nil {
			return nil, err
		}
		s.TopicID = t.GetId()
	}
	parts := []offsets.Set{nil}
	if len(s.Offsets) > 0 {
		parts = slices.Collect(slices.Chunk(s.Offsets, maxRanges))
	}
	result := &Result{Selection: s}
	// The last part goes first, so that an offset beyond the topic's end is refused before anything is erased.
	for _, part := range slices.Backward(parts) {
		req := &logv1.EraseRequest{Topic: s.Topic, TopicId: s.TopicID, Ranges: part.ToAPI(), Keys: s.Keys, All: s.All, AllowIncomplete: true}
		resp, err := c.awaitSearch(ctx, req, send)
		if err != nil {
			return nil, err
		}
		if len(resp.GetTopics()) == 0 { // it has ignored the keys and left the copies, but reports a success
			return nil, protocol.TooOld("the server")
		}
		result.add(resp)
	}
	return result, nil
}

func (r *Result) add(resp *logv1.EraseResponse) {
	r.ID = resp.GetErasureId()
	r.ClusterID = resp.GetClusterId()
	r.AbsentKeys = resp.GetAbsentKeys()
	if why := resp.GetIncomplete(); why != "" {
		r.Incomplete = apierr.Precondition{Why: why}
	}
	earlier := len(r.Topics)
	for _, t := range resp.GetTopics() {
		if i := slices.IndexFunc(r.Topics[:earlier], func(known *logv1.ErasedRecords) bool { return known.GetTopic() == t.GetTopic() }); i >= 0 {
			r.Topics[i].Ranges = offsets.FromAPI(append(r.Topics[i].Ranges, t.GetRanges()...)).ToAPI()
		} else {
			r.Topics = append(r.Topics, t)
		}
	}
}

// awaitSearch makes a call that may scan a topic, and so has no deadline. To notice a server that hangs, it makes small calls meanwhile.
func (c *Cluster) awaitSearch(ctx context.Context, req *logv1.EraseRequest, send searchCall) (resp *logv1.EraseResponse, _ error) {
	err := c.retry(ctx, func(ctx context.Context, extend func()) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		done := make(chan error, 1)
		go func() {
			var err error
			resp, err = send(ctx, req)
			done <- err
		}()
		ticker := time.NewTicker(c.Timeout / 4)
		defer ticker.Stop()
		for {
			select {
			case err := <-done:
				return err
			case <-ticker.C:
			}
			if err := c.probe(ctx, req.GetTopic()); err != nil {
				cancel()
				if <-done == nil {
					return nil
				}
				return err
			}
			extend()
		}
	})
	return resp, err
}

// probe returns nil if the server responds at all.
func (c *Cluster) probe(ctx context.Context, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout/2) // unlike a cancellation, a deadline makes Conn leave a hung leader
	defer cancel()
	if _, err := c.topics().ListTopics(ctx, &logv1.ListTopicsRequest{Prefix: topic, Limit: 1}); !apierr.Answered(err) {
		return err
	}
	return nil
}
