package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// Format is the newest format of entries and checkpoints that this version reads.
	Format = protocol.Current
	// OldestFormat is the oldest format in which this version serves clients. It migrates older ones.
	OldestFormat = protocol.Oldest

	// formatTimeout is how long the leader waits for a member to report its format.
	formatTimeout = 4 * time.Second
	// joinerTimeout is how long it waits for a node that asks to join. It is shorter, since other changes wait meanwhile.
	joinerTimeout = time.Second
)

// Upgrade permanently switches the cluster to Format, unless that has already happened. It works only on the leader,
// also on a low disk. Unless every member reports that it reads the format, the error is a *FormatError (I29). For a format below
// OldestFormat, Upgrade confirms the migration, and needs only what that needs (I38).
func (r *Replica) Upgrade(ctx context.Context) error {
	return r.raiseFormat(ctx, func(e *engine, term uint64, check memberCheck) error { return e.switchTo(ctx, term, check) })
}

// CheckUpgrade returns the error that Upgrade would return now, or a sentence for each thing whose rules it would change.
// It changes nothing.
func (r *Replica) CheckUpgrade(ctx context.Context) (effects []string, err error) {
	err = r.raiseFormat(ctx, func(e *engine, _ uint64, check memberCheck) error {
		if err := check(ctx, e.peers()); err != nil {
			return err
		}
		effects = e.effectsOfSwitch()
		return nil
	})
	return effects, err
}

// memberCheck returns why the members keep their cluster from switching its format.
type memberCheck func(ctx context.Context, members []Peer) error

// raiseFormat calls attempt if the cluster's format is lower than Format, and this node has applied an entry as the leader of a term.
func (r *Replica) raiseFormat(ctx context.Context, attempt func(e *engine, term uint64, check memberCheck) error) error {
	if r.topics.Format() >= Format {
		return nil
	}
	e := r.engine.Load()
	if e == nil {
		return &NotLeaderError{}
	}
	term, check := e.migratingTerm.Load(), memberCheck(e.checkMigrants)
	switch {
	case r.isMigrated():
		// A new leader may not yet have applied its predecessor's switch.
		if _, err := r.ReadIndex(ctx); err != nil || r.topics.Format() >= Format {
			return err
		}
		term, check = e.term(), r.checkUpgrade
	case !e.isLeaderIn(term): // ReadIndex would wait for the migration
		return e.notLeader()
	}
	err := attempt(e, term, check)
	if errors.Is(err, apierr.OutcomeUnknown{}) {
		return e.notLeader() // asking the next leader does no harm
	}
	return err
}

// effectsOfSwitch returns a sentence for each thing that has other rules in Format, with the step to take.
func (e *engine) effectsOfSwitch() []string {
	m := e.fsm.LockMachine()
	effects := m.EffectsOfSwitch(e.retention.Limits() != Retain{})
	isNew := !m.HasTopics() && m.Next == 0 // see foundingLog
	e.fsm.UnlockMachine()
	if e.cfg.PolicyChanges == nil || isNew || e.isMigrated() {
		return effects
	}
	return append(e.cfg.PolicyChanges(), effects...)
}

// switchTo commits the switch to Format, if check accepts the members and this node still leads in the term.
func (e *engine) switchTo(ctx context.Context, term uint64, check memberCheck) error {
	previous := e.topics.Format()
	var proposed raft.ApplyFuture
	for proposed == nil {
		asked := e.peers()
		if err := check(ctx, asked); err != nil {
			return err
		}
		if err := e.lockConfiguration(ctx); err != nil {
			return err
		}
		if !e.isLeaderIn(term) {
			// The check may have outlasted an election, and the new term may have switched already.
			e.unlockConfiguration()
			return e.notLeader()
		}
		// A node that has joined while the others responded might stop at the switch.
		if slices.Equal(asked, e.peers()) {
			proposed = e.raft.Apply(entry.SwitchFormat(Format, e.wantedLimits(), e.stamp()), 0)
		}
		e.unlockConfiguration()
	}
	if _, err := e.awaitVerdict(ctx, proposed, "switch the format"); err != nil {
		return err
	}
	e.logger.Info("the cluster has switched its format: older versions cannot read its data from here on",
		"node", e.cfg.ID, "format", Format, "previous", previous)
	if previous < e.topics.MinFormat {
		e.logger.Warn("the migration has put new permissions and defaults in force; the changelog lists them for each release, under Before you upgrade",
			"node", e.cfg.ID, "previous", previous)
	}
	return nil
}

// checkUpgrade returns a *FormatError unless all members say that they read Format.
func (s *shared) checkUpgrade(ctx context.Context, members []Peer) error {
	refusal := s.askFormats(ctx, members, Format)
	if refusal.Old == nil && refusal.Silent == nil {
		return nil
	}
	return &refusal
}

// askFormats lists the other nodes that report less than the format, and those that do not respond.
func (s *shared) askFormats(ctx context.Context, nodes []Peer, format int) FormatError {
	result := FormatError{Format: format}
	if s.cfg.FormatOf == nil {
		return result
	}
	ctx, cancel := context.WithTimeout(ctx, formatTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(nodes), func(p Peer) bool { return p.ID == s.cfg.ID })
	formats := make([]uint32, len(others))
	errs := make([]error, len(others))
	var asked sync.WaitGroup
	for i, p := range others {
		asked.Go(func() { formats[i], errs[i] = s.cfg.FormatOf(ctx, p.ID) })
	}
	asked.Wait()
	for i, p := range others {
		if errs[i] != nil {
			result.Silent = append(result.Silent, p.ID)
		} else if int(formats[i]) < format {
			result.Old = append(result.Old, p.ID)
		}
	}
	return result
}

// checkJoiner returns the error of tooOld if the node says that it cannot read the cluster's format. A node that does not
// respond passes, since gossip may not have brought its address yet. The caller has locked the configuration.
func (e *engine) checkJoiner(ctx context.Context, id string) error {
	if e.topics.Format() < Format {
		// A switch may be in flight. To wait for it, commit an entry that changes nothing.
		if _, err := e.Propose(ctx, entry.BindCluster(e.clusterID()), "add non-voter"); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, joinerTimeout)
	defer cancel()
	if refusal := e.askFormats(ctx, []Peer{{ID: id}}, e.topics.Format()); refusal.Old != nil {
		return tooOld(id, refusal.Format)
	}
	return nil
}

// tooOld refuses a node that cannot read the cluster's format.
func tooOld(id string, format int) error {
	if format == OldestFormat {
		return protocol.TooOld(id)
	}
	return apierr.Invalid{Field: "id", Why: fmt.Sprintf(
		"this cluster uses format %d, and the version of %s cannot read it: upgrade that node to let it join", format, id)}
}

// requireFormat refuses an entry that needs a newer format than the cluster has (I29). Until the switch, members may run the
// previous release, and the operator may go back to it. what names the entry for a person.
func (e *engine) requireFormat(ctx context.Context, needed int, what fmt.Stringer) error {
	if e.topics.Format() >= needed {
		return nil
	}
	// A follower or a new leader may not have applied the switch yet.
	if _, err := e.readIndex(ctx); err != nil || e.topics.Format() >= needed {
		return err
	}
	return apierr.Precondition{Why: fmt.Sprintf("%q needs format %d, and this cluster has format %d: upgrade all its nodes, and run logd operator upgrade",
		what, needed, e.topics.Format())}
}

// firstFormat returns the newest format, up to Config.FirstFormat, that no founder is known to lack. A silent founder
// does not lower it: the cluster would keep the older format long after that node has started.
func (s *shared) firstFormat(ctx context.Context, founders []Peer) (int, error) {
	for format := max(s.cfg.FirstFormat, s.topics.MinFormat); ; format-- {
		refusal := s.askFormats(ctx, founders, format)
		switch {
		case refusal.Old == nil:
			return format, context.Cause(ctx)
		case format == s.topics.MinFormat:
			return 0, tooOld(refusal.Old[0], format)
		}
	}
}
