package server_test

import (
	"context"
	"errors"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

// plainLog presents the fake node to the catalog as a log without topics.
type plainLog struct{ *node }

func (plainLog) BatchAt(uint64) (commitlog.Applied, error) { return commitlog.Applied{}, nil }
func (plainLog) BytesBelow(uint64) int64                   { return 0 }
func (plainLog) Stats() commitlog.Stats                    { return commitlog.Stats{} }

func (plainLog) ReadChain(commitlog.Chain, uint64, int, func(int) []byte) ([]commitlog.RecordBatch, error) {
	return nil, errors.ErrUnsupported
}

func (plainLog) FindInChain(commitlog.Chain, uint64) (commitlog.Applied, error) {
	return commitlog.Applied{}, errors.ErrUnsupported
}

func (plainLog) SeekChain(commitlog.Chain, uint64) (offset, bytes uint64, err error) {
	return 0, 0, errors.ErrUnsupported
}

func (n *node) Topics() *catalog.Catalog { return n.topics }

func (n *node) Visible() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.next
}

func (n *node) Lowest() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lowest
}

func (n *node) waiting() int64 { return n.waits.Load() }

func (n *node) Wait(ctx context.Context, off uint64) error {
	n.waits.Add(1)
	defer n.waits.Add(-1)
	for {
		n.mu.Lock()
		next, grew := n.next, n.grew
		n.mu.Unlock()
		if off < next {
			return nil
		}
		if err := wait.For(ctx, grew); err != nil {
			return err
		}
	}
}

// ReadInto copies every batch into the reader's memory, as a real log does when it reads from disk.
func (n *node) ReadInto(off uint64, maxBytes int, room func(int) []byte) ([]commitlog.RecordBatch, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if off < n.lowest || off >= n.next {
		return nil, &commitlog.OutOfRangeError{Offset: off, Lowest: n.lowest, Next: n.next}
	}
	var got []commitlog.RecordBatch
	size := 0
	for _, b := range n.batches {
		if b.FirstOffset+uint64(b.Count) <= off {
			continue
		}
		if size += len(b.Records); len(got) > 0 && size > maxBytes {
			break
		}
		got = append(got, b)
	}
	buf := room(size)[:0]
	for i, b := range got {
		buf = append(buf, b.Records...)
		got[i].Records = buf[len(buf)-len(b.Records):]
	}
	return got, nil
}

func (n *node) FindTime(ns int64) (uint64, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, b := range n.batches {
		if b.Timestamp >= ns {
			return b.FirstOffset, nil
		}
	}
	return n.next, nil
}
