package produce

import (
	"context"
	"sync"

	"github.com/logd-io/logd/internal/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// producer appends records with one due time, in order. It is a *client.Producer or a *Batcher.
type producer interface {
	Send(context.Context, *logv1.Record) error
	Progress() client.Acked
	Close(context.Context) error
}

// Streamer appends lines in order. A stream carries neither tombstones nor due times. So before a tombstone, and where the due
// time changes, a Streamer closes its producer. It opens another for the next record.
type Streamer struct {
	open      func(recordjson.Due) (producer, error)
	deleteKey func(key []byte) (offset uint64, _ error)
	due       recordjson.Due // of the lines that current takes

	mu      sync.Mutex   // held for writes to the fields below, and by Progress
	current producer     // nil: none is open
	before  client.Acked // what precedes current
	err     error        // the first failure outside of current
}

// NewStreamer returns a Streamer for topic, which is the handle of t.Topic in c. The caller must close it.
func NewStreamer(ctx context.Context, c *client.Client, topic *client.Topic, t Target, window int) (*Streamer, error) {
	s := &Streamer{
		open: func(due recordjson.Due) (producer, error) {
			switch target := t.withDue(due); {
			case target.Due == nil:
				return topic.Producer(ctx, window)
			case target.Topic == "":
				return nil, errDueWithoutTopic
			default:
				return NewBatcher(ctx, window, target.through(c)), nil
			}
		},
		deleteKey: func(key []byte) (uint64, error) {
			if t.Topic == "" || t.Due != nil {
				return 0, errTombstone
			}
			ctx, cancel := context.WithTimeout(ctx, t.Timeout)
			defer cancel()
			return topic.Key(string(key)).Delete(ctx, "")
		},
	}
	return s, s.reopen(ctx, recordjson.Due{})
}

// Send hands on a line. For a tombstone or another due time, it first waits until all records are acknowledged.
func (s *Streamer) Send(ctx context.Context, line recordjson.Line) error {
	if line.Record.GetTombstone() {
		return s.sendTombstone(ctx, line.Record.GetKey())
	}
	if s.current == nil || line.Due != s.due {
		if err := s.reopen(ctx, line.Due); err != nil {
			return err
		}
	}
	return s.current.Send(ctx, line.Record)
}

func (s *Streamer) sendTombstone(ctx context.Context, key []byte) error {
	// The tombstone is a separate call. If it overtook a record in flight, that record would revive the key.
	if err := s.Close(ctx); err != nil {
		return err
	}
	offset, err := s.deleteKey(key)
	one := client.Acked{Sent: 1, First: offset, Last: offset}
	if err == nil {
		one.Acked = 1
	}
	return s.set(nil, sum(s.before, one), err)
}

func (s *Streamer) reopen(ctx context.Context, due recordjson.Due) error {
	// Two producers at once would not keep the order of the input.
	if err := s.Close(ctx); err != nil {
		return err
	}
	next, err := s.open(due)
	if err != nil {
		return s.set(nil, s.before, err)
	}
	s.due = due
	return s.set(next, s.before, nil)
}

func (s *Streamer) set(current producer, before client.Acked, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = current
	s.before = before
	s.err = err
	return err
}

func sum(a, b client.Acked) client.Acked {
	if a.Acked == 0 {
		a.First = b.First
	}
	if b.Acked > 0 {
		a.Last = b.Last
	}
	a.Sent += b.Sent
	a.Acked += b.Acked
	return a
}

// Progress counts records and tombstones.
func (s *Streamer) Progress() client.Acked {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return s.before
	}
	return sum(s.before, s.current.Progress())
}

// Close waits for the records in flight until ctx ends, and returns the first failure.
func (s *Streamer) Close(ctx context.Context) error {
	if s.current == nil {
		return s.err
	}
	err := s.current.Close(ctx)
	return s.set(nil, s.Progress(), err)
}
