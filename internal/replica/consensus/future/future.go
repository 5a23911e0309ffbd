// Package future waits for the futures of hashicorp/raft, and ends the wait if Raft forgets one (I13 in replica's
// DESIGN.md).
package future

import (
	"context"
	"errors"
	"reflect"

	"github.com/hashicorp/raft"
)

// EndWith makes a future of hashicorp/raft end with raft.ErrRaftShutdown when done is closed. Otherwise a
// future that Raft had not resolved when it shut down blocks its waiter forever. The library has a channel
// for this (deferError.ShutdownCh, exported in an unexported struct) but sets it on some futures only. Call
// EndWith before Error, which is the only reader of that field.
//
// It returns false if the future already holds its response, which means that nothing was enqueued.
func EndWith(f raft.Future, done chan struct{}) bool {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return false
	}
	field := v.Elem().FieldByName("ShutdownCh")
	if !field.IsValid() || !field.CanSet() || field.Type() != reflect.TypeOf(done) {
		return false
	}
	field.Set(reflect.ValueOf(done))
	return true
}

// Await waits for a future until ctx ends or raftGone is closed. If ctx ends first, the outcome of the operation is
// unknown.
func Await(ctx context.Context, f raft.Future, raftGone <-chan struct{}) error {
	end := make(chan struct{})
	if !EndWith(f, end) {
		return f.Error()
	}
	responded := make(chan struct{})
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-ctx.Done():
		case <-raftGone:
		case <-responded:
			return
		}
		close(end)
	}()
	err := f.Error()
	close(responded)
	<-watched
	if errors.Is(err, raft.ErrRaftShutdown) && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// IsNotSent reports whether err means that Raft never took the entry.
func IsNotSent(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout)
}
