package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/pkg/apierr"
)

// Data of a format below OldestFormat is replayed, but never served. The first leader switches it with one entry (I38).
// That entry leads straight to Format, since the switch to format 5 would delete the keys whose newest value is null.
// The switch also changes permissions and defaults. If that can affect the cluster, the leader waits for an operator's Upgrade.
// No node may convert its own log at its start: the nodes' tails differ, and only Raft decides which of them counts.

const (
	// migrationPeriod is the pause between two checks while the switch is pending.
	migrationPeriod = time.Second
	// maxShownEffects is how many effects a node names as its reason for not being ready.
	maxShownEffects = 5
)

// isMigrated reports whether this node has applied the switch to a format that it serves. It is also false while a node
// without a checkpoint replays its first entries.
func (s *shared) isMigrated() bool { return s.topics.Format() >= s.topics.MinFormat }

// awaitMigration is the gate for a leader's entries. An entry before the switch would be applied by the old rules, and
// could stop the members of an older release.
func (e *engine) awaitMigration(ctx context.Context) error {
	if e.isMigrated() {
		return nil
	}
	_, err := e.awaitLeaderTerm(ctx)
	return err
}

// migrate commits the switch, unless the log has it. The caller has applied an entry of the term. The result is false if
// this node stops leading first.
func (e *engine) migrate(ctx context.Context, term uint64) bool {
	for !e.isMigrated() {
		if !e.isLeaderIn(term) {
			return false
		}
		e.migratingTerm.Store(term)
		err := e.switchTo(ctx, term, e.checkMigration)
		if err == nil {
			break
		}
		if postponed, ok := errors.AsType[*olderMembersError](err); ok {
			// This node cannot serve the cluster, so its clients would wait for as long as it leads.
			e.yieldTo(ctx, postponed.ids, term)
		}
		if wait.Sleep(ctx, migrationPeriod) != nil {
			return false
		}
	}
	return true
}

// yieldTo transfers leadership to the first of the members that can take it.
func (e *engine) yieldTo(ctx context.Context, members []string, term uint64) {
	for _, id := range members {
		bounded, cancel := context.WithTimeout(ctx, e.transferTimeout())
		err := e.handOver(bounded, id, term)
		cancel()
		if err == nil {
			return
		}
	}
}

// explainMigration keeps View.Migration current while this node follows a leader that does not switch.
func (e *engine) explainMigration() {
	ctx := e.trans.Context()
	for wait.Sleep(ctx, migrationPeriod) == nil && !e.isMigrated() {
		// A node that has not caught up may just lack the entry of the switch. It cannot wait until it is ready, since a
		// leader that waits too responds to no ReadIndex.
		if (e.ready.Load() || e.hasAppliedFirstCommit()) && !e.isLeaderIn(e.term()) {
			_ = e.checkMigration(ctx, e.peers()) // it reports its result
		}
	}
}

// checkMigration returns why the cluster must not switch by itself, and shows that in the log and the View.
func (e *engine) checkMigration(ctx context.Context, members []Peer) error {
	err := e.checkMigrants(ctx, members)
	if err == nil {
		err = e.checkEffects()
	}
	why := ""
	if err != nil && ctx.Err() == nil {
		why = err.Error()
	}
	before := e.migration.Swap(&why)
	if why != "" && (before == nil || *before != why) {
		e.logger.Error("this node serves no clients", "node", e.cfg.ID, "why", why)
	}
	wait.Wake(e.changed)
	return err
}

// checkEffects returns an error that names the effects of the migration, if it has any. A passive node has no clients of its own.
func (e *engine) checkEffects() error {
	effects := e.effectsOfSwitch()
	if len(effects) == 0 || e.cfg.IsPassive {
		return nil
	}
	if more := len(effects) - maxShownEffects; more > 0 {
		effects = append(effects[:maxShownEffects], fmt.Sprintf("logd operator upgrade -dry-run names %d more", more))
	}
	return fmt.Errorf("the data has format %d, and its switch to format %d changes rules that this cluster uses; nothing was changed. %s. "+
		"To confirm the switch, run logd operator upgrade. To take those steps first, start the previous release again",
		e.topics.Format(), Format, strings.Join(effects, ". "))
}

// checkMigrants returns an *olderMembersError if a member serves the old format, or a majority might.
func (s *shared) checkMigrants(ctx context.Context, peers []Peer) error {
	format, voters, members := s.topics.Format(), votersOf(peers), s.askFormats(ctx, peers, Format)
	if len(members.Old) > 0 {
		return &olderMembersError{format: format, ids: members.Old}
	}
	// A member that is down must not keep the cluster down. But silence proves no version: without a confirmed majority,
	// one new node could switch a running cluster, and so stop all its other nodes.
	confirmed := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return slices.Contains(members.Silent, id) })
	if len(confirmed) < election.Quorum(len(voters)) {
		return &olderMembersError{format: format, ids: members.Silent, areSilent: true}
	}
	return nil
}

// olderMembersError postpones the switch, since some members serve the old format, or might.
type olderMembersError struct {
	format    int
	ids       []string
	areSilent bool
}

func (e *olderMembersError) Error() string {
	if e.areSilent {
		return fmt.Sprintf("the data has format %d, and its switch to format %d needs a majority of the voters to run this release; no response from %s",
			e.format, Format, strings.Join(e.ids, ", "))
	}
	return fmt.Sprintf("the cluster has format %d, which this release does not serve, and an older release runs on %s; nothing was changed. "+
		"Either stop all nodes and start them with this release, or, without downtime, roll the new nodes back, and first reach format %d "+
		"with v0.6.0 and its logd operator upgrade", e.format, strings.Join(e.ids, ", "), OldestFormat)
}

// Unwrap gives the caller of Upgrade an error with a reason.
func (e *olderMembersError) Unwrap() error { return apierr.Precondition{Why: e.Error()} }
