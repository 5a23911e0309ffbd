package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// tail is a naive consumer: for each topic one ConsumeStream from offset 0, never opened again.
type tail struct {
	read    atomic.Uint64 // records of all topics
	gaps    atomic.Uint64
	cancel  context.CancelFunc
	streams sync.WaitGroup
	ended   chan error // the error that ended each stream; buffered for all streams
}

func startTail(ctx context.Context, conn grpc.ClientConnInterface) *tail {
	ctx, cancel := context.WithCancel(ctx)
	t := &tail{cancel: cancel, ended: make(chan error, len(topics))}
	for _, topic := range topics {
		t.streams.Go(func() {
			err := harness.Tail(ctx, harness.InTopic(conn, topic), 0, func(*logv1.Record) bool {
				t.read.Add(1)
				return true
			})
			var gap *harness.GapError
			if errors.As(err, &gap) {
				t.gaps.Add(1)
			}
			t.ended <- err
		})
	}
	return t
}

// wait blocks until the streams together have read n records.
func (t *tail) wait(ctx context.Context, n uint64) error {
	return harness.Until(ctx, func() error {
		select {
		case err := <-t.ended:
			return harness.Permanent(err)
		default:
		}
		if read := t.read.Load(); read != n {
			return fmt.Errorf("read %d of %d records", read, n)
		}
		return nil
	})
}

func (t *tail) stop() {
	t.cancel()
	t.streams.Wait()
}
