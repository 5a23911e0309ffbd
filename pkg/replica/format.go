package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/entry"
)

const (
	// Format is the newest format of entries and checkpoints that this version reads.
	Format = entry.FormatTables
	// OldestFormat is the oldest format in which this version serves clients. It migrates older ones.
	OldestFormat = entry.FormatTables

	// formatTimeout is how long the leader waits for a member to report its format.
	formatTimeout = 4 * time.Second
	// joinerTimeout is the same for a node that asks to join. It is shorter, since other changes wait meanwhile.
	joinerTimeout = time.Second
	// founderTimeout is the same for the nodes of a new cluster, whose majority must be able to begin without one that has died.
	founderTimeout = 30 * time.Second
)

// Upgrade permanently switches the cluster to Format, unless that has already happened. It works only on the leader,
// also on a low disk. Unless every member reports that it reads the format, the error is a *FormatError (I29).
func (r *Replica) Upgrade(ctx context.Context) error {
	return r.raiseFormat(Format, func(e *engine) error { return e.switchTo(ctx, Format) })
}

// CheckUpgrade returns the *FormatError that Upgrade would return now, and changes nothing.
func (r *Replica) CheckUpgrade(ctx context.Context) error {
	return r.raiseFormat(Format, func(e *engine) error { return r.checkFormats(ctx, e.peers(), Format) })
}

// EnableTopics is like Upgrade, but switches only to format 2, so that a rollback to a version with topics remains
// possible. Clients cause it, so concurrent calls share one attempt.
func (r *Replica) EnableTopics(ctx context.Context) error {
	return r.raiseFormat(entry.FormatTopics, func(e *engine) error {
		_, err := e.enabling.Do(ctx)
		return err
	})
}

// enable is one attempt of EnableTopics.
func (e *engine) enable(ctx context.Context, _ int) (struct{}, error) {
	return struct{}{}, e.switchTo(ctx, entry.FormatTopics)
}

// raiseFormat calls attempt if the cluster's format is lower than the given one.
func (r *Replica) raiseFormat(format int, attempt func(*engine) error) error {
	if r.topics.Format() >= format {
		return nil
	}
	e := r.engine.Load()
	if e == nil {
		return &NotLeaderError{}
	}
	err := attempt(e)
	if errors.Is(err, wait.ErrClosed) || errors.Is(err, ErrOutcomeUnknown) {
		return e.notLeader() // asking the next leader does no harm
	}
	return err
}

func (e *engine) switchTo(ctx context.Context, format int) error {
	r := e.r
	// A new leader may not yet have applied its predecessor's switch.
	if _, err := r.ReadIndex(ctx); err != nil || r.topics.Format() >= format {
		return err
	}
	var proposed raft.ApplyFuture
	for proposed == nil {
		asked := e.peers()
		if err := r.checkFormats(ctx, asked, format); err != nil {
			return err
		}
		if err := e.lockConfiguration(ctx); err != nil {
			return err
		}
		if slices.Equal(asked, e.peers()) { // a node may join while the others respond
			proposed = e.raft.Apply(entry.SetFormat(format, r.TopicLimits()), 0)
		}
		e.unlockConfiguration()
	}
	if _, err := e.awaitVerdict(ctx, proposed, "switch the format"); err != nil {
		return err
	}
	if format == entry.FormatTopics {
		r.logger.Info("topics are enabled: versions without topics cannot read this cluster's data from here on", "node", r.cfg.ID)
	} else {
		r.logger.Info("the cluster has switched its format: older versions cannot read its data from here on", "node", r.cfg.ID, "format", format)
	}
	return nil
}

// checkFormats returns a *FormatError unless all those nodes say that they read the format.
func (r *Replica) checkFormats(ctx context.Context, peers []Peer, format int) error {
	if r.cfg.FormatOf == nil || format <= entry.FormatLog {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, formatTimeout)
	defer cancel()
	formats := make([]uint32, len(peers))
	errs := make([]error, len(peers))
	var asked sync.WaitGroup
	for i, p := range peers {
		formats[i] = Format
		if p.ID != r.cfg.ID {
			asked.Go(func() { formats[i], errs[i] = r.cfg.FormatOf(ctx, p.ID) })
		}
	}
	asked.Wait()
	refusal := FormatError{Format: format}
	for i, p := range peers {
		if errs[i] != nil {
			refusal.Silent = append(refusal.Silent, p.ID)
		} else if int(formats[i]) < format {
			refusal.Old = append(refusal.Old, p.ID)
		}
	}
	if refusal.Old == nil && refusal.Silent == nil {
		return nil
	}
	return &refusal
}

// checkJoiner returns a *TooOldError if the node says that it cannot read the cluster's format. A node that does not
// respond passes, since gossip may not have brought its address yet. The caller has locked the configuration.
func (e *engine) checkJoiner(ctx context.Context, id string) error {
	r := e.r
	if r.topics.Format() < Format {
		// A switch may be in flight. To wait for it, commit an entry that changes nothing.
		if _, err := e.control(ctx, entry.BindCluster(r.cluster), "add non-voter"); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, joinerTimeout)
	defer cancel()
	if refusal, ok := errors.AsType[*FormatError](r.checkFormats(ctx, []Peer{{ID: id}}, r.topics.Format())); ok && refusal.Old != nil {
		return &TooOldError{ID: id, Format: refusal.Format}
	}
	return nil
}

// firstFormat returns the format in which the founders begin a cluster. That is Config.FirstFormat only if all of them
// report that they read it.
func (r *Replica) firstFormat(ctx context.Context, founders []Peer) (int, error) {
	for began := time.Now(); ; {
		refusal, ok := errors.AsType[*FormatError](r.checkFormats(ctx, founders, r.cfg.FirstFormat))
		if !ok {
			return r.cfg.FirstFormat, nil
		}
		if refusal.Old != nil || time.Since(began) >= founderTimeout {
			r.logger.Warn("the cluster begins in an old format: upgrade or start these nodes, then run logd operator upgrade",
				"old", refusal.Old, "silent", refusal.Silent)
			return entry.FormatLog, nil
		}
		r.logger.Warn("no cluster yet: waiting for these nodes to report their format", "nodes", refusal.Silent)
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return 0, err
		}
	}
}
