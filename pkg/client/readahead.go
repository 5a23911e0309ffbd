package client

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	// maxReadAhead is how many bytes of records the streams of all partitions hold together.
	maxReadAhead = 64 << 20
	// decodedOverhead is roughly what a response takes in memory beyond its record's encoding.
	decodedOverhead = 384
	// partitionWindow is what gRPC buffers for a partition's stream. By itself, it would raise that to 16 MiB.
	partitionWindow = 128 << 10
)

// dialForPartitions returns a second client, with small buffers for its streams. It is closed by release, or together with c.
func (c *Client) dialForPartitions(ctx context.Context) (_ *Client, release func(), _ error) {
	second, err := c.redial(grpc.WithStaticStreamWindowSize(partitionWindow), grpc.WithStaticConnWindowSize(maxBatchPartitions*partitionWindow))
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the last commit comes after the end of ctx
	var closer sync.WaitGroup
	closer.Go(func() {
		for state := c.conn.GetState(); state != connectivity.Shutdown && ctx.Err() == nil; state = c.conn.GetState() {
			c.conn.WaitForStateChange(ctx, state)
		}
		_ = second.Close() // only a repeated Close fails
	})
	return second, func() {
		cancel()
		closer.Wait()
	}, nil
}

// readAhead counts the records that several streams hold.
type readAhead struct {
	mu    sync.Mutex
	bytes int         // guarded by mu
	freed wait.Signal // guarded by mu
}

// heldRecords is one stream's part of a readAhead.
type heldRecords struct {
	all   *readAhead
	sizes []int // oldest first; guarded by all.mu
}

// add waits until rec fits. A stream that holds nothing never waits, so no partition starves.
func (h *heldRecords) add(ctx context.Context, rec *logv1.Record) error {
	if rec == nil {
		return nil
	}
	size := proto.Size(rec) + decodedOverhead
	for {
		freed := h.tryAdd(size)
		if freed == nil {
			return nil
		}
		if err := wait.For(ctx, freed); err != nil {
			return err
		}
	}
}

// tryAdd returns nil if it has counted a record, and otherwise a channel that is closed at the next release.
func (h *heldRecords) tryAdd(size int) <-chan struct{} {
	h.all.mu.Lock()
	defer h.all.mu.Unlock()
	if len(h.sizes) > 0 && h.all.bytes+size > maxReadAhead {
		return h.all.freed.Next()
	}
	h.all.bytes += size
	h.sizes = append(h.sizes, size)
	return nil
}

// release frees the oldest records, up to n.
func (h *heldRecords) release(n int) {
	h.all.mu.Lock()
	defer h.all.mu.Unlock()
	n = min(n, len(h.sizes))
	for _, size := range h.sizes[:n] {
		h.all.bytes -= size
	}
	h.sizes = h.sizes[n:]
	h.all.freed.Fire()
}
