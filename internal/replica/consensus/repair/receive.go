package repair

import (
	"context"
	"fmt"
	"io"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// withMachine runs f, which builds a second state machine. Each takes as much memory as the node's own, so only one f
// runs at a time.
func (r *Repairer) withMachine(ctx context.Context, f func() error) error {
	select {
	case r.machines <- struct{}{}:
		defer func() { <-r.machines }()
		return f()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Receive stores another node's checkpoint in a temporary file, and verifies it by loading it from there. Next and
// Bytes of the result come from the state, which may name an earlier cluster from which this one was rebuilt. The caller
// must discard the result. Any goroutine may call Receive, also without Run.
func (r *Repairer) Receive(ctx context.Context, c raftstore.Checkpoint, state io.Reader) (*raftstore.Sink, error) {
	in, err := r.write(c, func(w io.Writer) error { _, err := io.Copy(w, state); return err })
	if err != nil {
		return nil, err
	}
	// Installing replaces the node's data, so a state that does not load must be refused before that.
	err = r.withMachine(ctx, func() error {
		m, err := load(in)
		if err != nil {
			return err
		}
		if m.Applied > c.Index || c.Index == 0 {
			return fmt.Errorf("%w: it is at entry %d, not %d", machine.ErrMalformed, m.Applied, c.Index)
		}
		in.Cover(m.Next, m.Bytes)
		return nil
	})
	if err != nil {
		in.Discard()
		return nil, err
	}
	return in, nil
}

// write returns an unpublished checkpoint with the state that the callback writes.
func (r *Repairer) write(c raftstore.Checkpoint, state func(io.Writer) error) (*raftstore.Sink, error) {
	in := r.Store.NewSink(c, r.WithSpace)
	if err := r.Node.Guard(func() error { return state(in) }); err != nil {
		in.Discard()
		return nil, err
	}
	return in, nil
}

func load(in *raftstore.Sink) (m *machine.Machine, err error) {
	err = in.ReadState(func(r io.Reader) (err error) {
		m, err = machine.Read(r)
		return err
	})
	return m, err
}

// fetchCheckpoint receives a peer's newest checkpoint between the entries first and last. The empty state counts as a
// checkpoint at entry 0. Unless check is nil, it can refuse the checkpoint before the state is transferred.
// The caller must discard the result.
func (r *Repairer) fetchCheckpoint(ctx context.Context, id string, first, last uint64, check func(Checkpoint) error) (in *raftstore.Sink, err error) {
	err = r.Source.Checkpoint(ctx, id, last, func(c Checkpoint) (err error) {
		if c.Index < first {
			return fmt.Errorf("has no checkpoint between entries %d and %d", first, last)
		}
		if check != nil {
			if err := check(c); err != nil {
				return err
			}
		}
		if c.Index == 0 {
			in, err = r.write(raftstore.Checkpoint{}, machine.New().Snapshot().Write)
			return err
		}
		config, err := raftstore.DecodeConfiguration(c.Config)
		if err != nil {
			return err
		}
		in, err = r.Receive(ctx, raftstore.Checkpoint{Index: c.Index, Term: c.Term, Config: config, ConfigIndex: c.ConfigIndex}, c.State)
		if err == nil && (in.Next != c.Next || in.Bytes != c.Bytes) {
			return fmt.Errorf("%w: it covers %d records and %d bytes, not %d and %d", machine.ErrMalformed, in.Next, in.Bytes, c.Next, c.Bytes)
		}
		return err
	})
	if err != nil && in != nil {
		in.Discard()
		return nil, err
	}
	return in, err
}
