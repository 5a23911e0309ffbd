package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/settings/defaults"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/future"
	"github.com/logd-io/logd/pkg/replica/machine"
)

const (
	// Format is the newest format of entries and checkpoints that this version reads. 2 has topics.
	Format = 2

	// formatTimeout is how long the leader waits for a member to report its format.
	formatTimeout = 4 * time.Second
	// joinerTimeout is the same for a node that asks to join. It is shorter, since other changes wait meanwhile.
	joinerTimeout = time.Second
)

// TopicLimits bound the creation of topics.
type TopicLimits = entry.Limits

// Topics returns the topics, for reads. The catalog stays the same until Close.
func (r *Replica) Topics() *catalog.Catalog { return r.topics }

// SetTopicLimits changes the limits that this node puts in force when it leads, within a second.
func (r *Replica) SetTopicLimits(l TopicLimits) {
	l.Max, l.PerMinute = cmp.Or(l.Max, defaults.MaxTopics), cmp.Or(l.PerMinute, defaults.TopicsPerMinute)
	r.limits.Store(&l)
}

// TopicLimits returns the limits that this node puts in force when it leads.
func (r *Replica) TopicLimits() TopicLimits { return *r.limits.Load() }

// EnableTopics permanently switches the cluster to the format with topics, unless that has already happened. It works
// only on the leader, and only when every member reports that it can read the format. If a member does not, the error
// is a *FormatError (I29). Concurrent calls share one attempt.
func (r *Replica) EnableTopics(ctx context.Context) error {
	if r.topics.IsEnabled() {
		return nil
	}
	e := r.engine.Load()
	if e == nil {
		return &NotLeaderError{}
	}
	_, err := e.enabling.Do(ctx)
	if errors.Is(err, wait.ErrClosed) || errors.Is(err, ErrOutcomeUnknown) {
		return e.notLeader() // asking the next leader does no harm
	}
	return err
}

// enable is one attempt of EnableTopics.
func (e *engine) enable(ctx context.Context, _ int) (none struct{}, err error) {
	r := e.r
	// A new leader may not yet have applied the entry with which its predecessor enabled topics.
	if _, err := r.ReadIndex(ctx); err != nil || r.topics.IsEnabled() {
		return none, err
	}
	var proposed raft.ApplyFuture
	for proposed == nil {
		asked := e.peers()
		if err := r.checkFormats(ctx, asked); err != nil {
			return none, err
		}
		if err := e.lockConfiguration(ctx); err != nil {
			return none, err
		}
		if slices.Equal(asked, e.peers()) { // a node may join while the others answer
			proposed = e.raft.Apply(entry.SetLimits(r.TopicLimits()), 0)
		}
		e.unlockConfiguration()
	}
	if _, err := e.awaitVerdict(ctx, proposed, "enable topics"); err != nil {
		return none, err
	}
	r.logger.Info("topics are enabled: versions without topics cannot read this cluster's data from here on", "node", r.cfg.ID)
	return none, nil
}

// checkFormats returns a *FormatError unless all those nodes say that they read Format.
func (r *Replica) checkFormats(ctx context.Context, peers []Peer) error {
	if r.cfg.FormatOf == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, formatTimeout)
	defer cancel()
	formats, errs := make([]uint32, len(peers)), make([]error, len(peers))
	var asked sync.WaitGroup
	for i, p := range peers {
		if formats[i] = Format; p.ID != r.cfg.ID {
			asked.Go(func() { formats[i], errs[i] = r.cfg.FormatOf(ctx, p.ID) })
		}
	}
	asked.Wait()
	var refusal FormatError
	for i, p := range peers {
		if errs[i] != nil {
			refusal.Silent = append(refusal.Silent, p.ID)
		} else if formats[i] < Format {
			refusal.Old = append(refusal.Old, p.ID)
		}
	}
	if refusal.Old == nil && refusal.Silent == nil {
		return nil
	}
	return &refusal
}

// checkReadsTopics returns a *TooOldError if topics are enabled and the node says that it cannot read them. A node
// that does not answer passes, since gossip may not have brought its address yet. The caller has locked the
// configuration.
func (e *engine) checkReadsTopics(ctx context.Context, id string) error {
	r := e.r
	if !r.topics.IsEnabled() {
		// The entry that enables topics may be in flight. To wait for it, commit an entry that changes nothing.
		if _, err := e.control(ctx, entry.BindCluster(r.cluster), "add non-voter"); err != nil || !r.topics.IsEnabled() {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, joinerTimeout)
	defer cancel()
	if refusal, ok := errors.AsType[*FormatError](r.checkFormats(ctx, []Peer{{ID: id}})); ok && refusal.Old != nil {
		return &TooOldError{ID: id}
	}
	return nil
}

// CreateTopic creates an empty topic. creator is as in Batch.Creator. Like the other changes of topics, CreateTopic
// works only on the leader, enables topics, and reports a refusal as a *TopicError.
func (r *Replica) CreateTopic(ctx context.Context, name string, c record.TopicConfig, creator uint64) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Create, Name: name, Config: c, Creator: creator})
}

// UpdateTopic sets the selected fields of a topic's configuration. It does not bring deleted records back.
func (r *Replica) UpdateTopic(ctx context.Context, name string, c record.TopicConfig, fields record.TopicFields) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Update, Name: name, Config: c, Fields: fields})
}

// DeleteTopic deletes a topic with its records. If id is not 0, the topic must have that id.
func (r *Replica) DeleteTopic(ctx context.Context, name string, id uint64) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Delete, Name: name, ID: id})
}

func (r *Replica) changeTopic(ctx context.Context, c entry.TopicChange) error {
	if err := c.Check(); err != nil {
		return err
	}
	e := r.engine.Load()
	if e == nil {
		return &NotLeaderError{}
	}
	if !r.topics.IsEnabled() {
		if _, err := r.ReadIndex(ctx); err != nil {
			return err
		}
	}
	if !r.topics.IsEnabled() {
		// Enabling topics cannot be undone, so do not enable them for a change that has no effect.
		if v, isNoOp := verdictWithoutTopics(&c, r.TopicLimits(), uint64(r.nextPosition()) > r.store.Log().Lowest()); isNoOp {
			return batcher.Refusal(c.Name, v)
		}
		if err := r.EnableTopics(ctx); err != nil {
			return err
		}
	}
	if e.detector.IsInDoubt() {
		return ErrDraining
	}
	if c.Op == entry.Create { // the other changes free disk space
		if err := e.checkSpace(); err != nil {
			return err
		}
	}
	c.Time = r.stamps.Correct(r.cfg.Clock().UnixNano()) // the machine compares it with the stamps of batches
	commit := e.control
	if c.Op == entry.Update {
		commit = e.controlAges
	}
	v, err := commit(ctx, entry.ChangeTopic(c), c.String())
	if err != nil {
		return err
	}
	return batcher.Refusal(c.Name, v)
}

// verdictWithoutTopics returns whether c would change nothing in a cluster without topics and, if so, the verdict on c.
// hasRecords says whether the default topic has records.
func verdictWithoutTopics(c *entry.TopicChange, limits TopicLimits, hasRecords bool) (v machine.Verdict, isNoOp bool) {
	switch named := c.Name != record.DefaultTopic; {
	case c.Op == entry.Start:
		return machine.NotEmpty, !named && hasRecords
	case c.Op == entry.Create && named:
		return machine.NotCreated, limits.NoCreate && c.Creator != 0
	case c.Op == entry.Create:
		return machine.Exists, true
	case named:
		return machine.NotFound, true
	}
	return machine.Accepted, c.Config.NonZero()&c.Fields == 0
}

// control commits a control entry, and returns the state machine's verdict on it.
func (e *engine) control(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	return e.awaitVerdict(ctx, e.raft.Apply(data, 0), op)
}

func (e *engine) awaitVerdict(ctx context.Context, f raft.ApplyFuture, op string) (machine.Verdict, error) {
	if err := e.translateError(future.Await(ctx, f, e.done), op); err != nil {
		return 0, err
	}
	a, ok := f.Response().(*appliedControl)
	if !ok {
		return 0, fmt.Errorf("%s: %w", op, ErrOutcomeUnknown)
	}
	return a.verdict, nil
}

// enforceLimits replicates this leader's limits, if different ones are in force (I30).
func (e *engine) enforceLimits(ctx context.Context) {
	r := e.r
	if limits := r.TopicLimits(); r.topics.IsEnabled() && r.topics.Limits() != limits {
		if _, err := e.control(ctx, entry.SetLimits(limits), "set limits"); err != nil {
			r.logger.Debug("the leader could not set the limits of topics", "err", err) // the next round tries again
		}
	}
}
