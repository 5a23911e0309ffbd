package packer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/pack"
)

// catchUpTimeout is how long a node waits for the entries that it needs to verify a task.
const catchUpTimeout = 30 * time.Second

var errOutdated = errors.New("the task does not fit this node's manifest")

// confirm returns nil once this node has the output of the leader's task durably, and has verified it (S1, S2).
func (p *Packer) confirm(ctx context.Context, leader string, req *request) error {
	bounded, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := wait.Poll(bounded, 10*time.Millisecond, func() (bool, error) { return p.Node.Applied() >= req.applied, nil }); err != nil {
		return fmt.Errorf("this node has yet to apply entry %d: %w", req.applied, err)
	}
	s := &req.swap
	hold := p.Catalog.Hold()
	defer hold.Release()
	inputs, at, ok := hold.Inputs(s)
	if !ok {
		return errOutdated
	}
	// A reused pack is as durable as before. If it were needed, one corrupt pack would stop all work on its run.
	files := slices.DeleteFunc(p.packs.Missing(s.Output), func(f manifest.File) bool { return f.Compare(hold.Last) <= 0 })
	if err := p.checkSpace(files, len(inputs) > 1); err != nil {
		return err
	}
	for _, f := range files {
		if err := p.fetch(ctx, leader, f); err != nil {
			return err
		}
	}
	err := withToken(ctx, p.verifying, func() error {
		t := p.newTask(ctx, hold.View, req.isUrgent)
		if s.Compacted != nil && inputs != nil {
			removal, err := p.packs.FindRemoval(hold.Runs, at, s.Compacted, t.Pace)
			if err == nil && len(s.Output) > 0 {
				err = p.packs.Spare(&inputs[0], removal, func(f manifest.File) bool { return slices.Contains(s.Output[0].Packs, f) })
			}
			if err != nil {
				return err
			}
			t.Rules = removal.Apply(t.Rules)
		}
		inputs = inputs.Between(hold.Lowest, math.MaxUint64) // a wholly deleted run may go even if its index is corrupt
		return p.packs.Verify(t, inputs, p.Catalog.Unpacked(hold.LogFloor(), s.To, t.Rules), s.Output)
	})
	if errors.Is(err, pack.ErrMismatch) && p.Catalog.View().Last == hold.Last {
		p.Metrics.mismatches.Inc()
		p.Logger.Error("this node refuses the leader's new packs: they differ from its own records", "leader", leader, "task", s)
	}
	return err
}

const (
	// While the log grows, a task that is not urgent alternates between these times of work and pause.
	workSlice  = time.Millisecond
	pauseSlice = 4 * time.Millisecond
)

// newTask returns a task that ends with ctx, or when another has changed the manifest of v.
func (p *Packer) newTask(ctx context.Context, v *catalog.View, isUrgent bool) *pack.Task {
	applied := p.Node.Applied()
	since := time.Now()
	return &pack.Task{Planned: applied, Rules: p.rules(), PackBytes: p.packBytes(), Pace: func() error {
		if !isUrgent && time.Since(since) >= workSlice {
			_, delaysFlush := p.Catalog.UnpackedKeys() // and thereby produces
			if now := p.Node.Applied(); now != applied && !delaysFlush {
				applied = now
				wait.SleepUnless(pauseSlice, ctx.Done())
			}
			since = time.Now()
		}
		if p.Catalog.View().Last != v.Last {
			return errOutdated
		}
		return ctx.Err()
	}}
}

// gather asks all members to confirm a task, and returns those that did: this node and a majority of the voters.
func (p *Packer) gather(ctx context.Context, req *request) (confirmed []string, _ error) {
	type result struct {
		id  string
		err error
	}
	c := p.Node.Cluster()
	began := time.Now()
	results := make(chan result, len(c.Members))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, id := range c.Members {
		go func() {
			_, err := p.call(ctx, id, req)
			results <- result{id, err}
		}()
	}
	var errs []error
	var grace *time.Timer
	for range c.Members {
		if r := <-results; r.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", r.id, r.err))
		} else if confirmed = append(confirmed, r.id); grace == nil && slices.Contains(confirmed, p.ID) && IsMajority(confirmed, c.Voters) {
			grace = time.AfterFunc(time.Since(began)/2+10*time.Millisecond, cancel) // a node that lacks the files cannot serve their records
		}
	}
	if grace == nil {
		return nil, cmp.Or(errors.Join(errs...), errOutdated)
	}
	grace.Stop()
	return confirmed, nil
}
