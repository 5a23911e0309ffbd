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
)

// Data of a format below OldestFormat is replayed, but never served. The first leader switches it with one entry (I38).
// That entry leads straight to Format, since the switch to format 5 would delete the keys whose newest value is null.
// No node may convert its own log at its start: the nodes' tails differ, and only Raft decides which of them counts.

// migrationPeriod is the pause between two checks of the members while the switch is pending.
const migrationPeriod = time.Second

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
		// A node that has not caught up may just lack the entry of the switch.
		if e.ready.Load() && !e.isLeaderIn(e.term()) {
			_ = e.checkMigration(ctx, e.peers()) // it reports its result
		}
	}
}

// checkMigration returns why the cluster must not switch yet, and shows that in the log and the View.
func (e *engine) checkMigration(ctx context.Context, members []Peer) error {
	err := judgeMigration(e.topics.Format(), votersOf(members), e.askFormats(ctx, members, Format))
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

func judgeMigration(format int, voters []string, members FormatError) error {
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
		"Either stop all nodes and start them with this release, or, without downtime, first upgrade all nodes to v0.5.0 and run its logd operator upgrade",
		e.format, strings.Join(e.ids, ", "))
}
