package commits

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxResetPartitions keeps the response to a reset below gRPC's default limit of 4 MiB.
const maxResetPartitions = 10_000

// Resets serves Groups.Reset. A reset does what Kafka's own tool does: it finds offsets with ListOffsets, and commits them as a
// client that is no member. So the cursors stay the group's, and the state machine refuses it once a member has joined.
type Resets struct {
	*Service
	// FindGroup returns the name of the group with a name or an id, or apierr.GroupNotFound.
	FindGroup   func(ctx context.Context, given string) (string, error)
	ListOffsets func(context.Context, *nodev1.ListOffsetsRequest) (*nodev1.ListOffsetsResponse, error)
}

// move is what a reset does in one partition.
type move struct {
	row       string            // from record.RowName
	cursor    *machine.Consumer // nil: the group has not committed here
	freeEpoch uint64            // as in entry.GroupOffset
	to, next  uint64
	stable    uint64 // the end for a reset to latest; beyond it, the group would skip the records of a later commit
}

// Reset moves a group's committed offsets. A dry run makes the same checks.
func (svc *Resets) Reset(ctx context.Context, req *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error) {
	if req.GetTo() == nil {
		return nil, apierr.Invalid{Field: "to", Why: "give offset, before_end, time_ms or offsets"}
	}
	name, err := svc.FindGroup(ctx, req.GetGroup())
	id := record.GroupOfCursor(name)
	isNew := errors.As(err, new(apierr.GroupNotFound)) && req.GetTopic() != ""
	if isNew {
		id = req.GetGroup()
	} else if err != nil {
		return nil, err
	}
	c, err := svc.begin(ctx, []byte(id), 0)
	if err != nil {
		return nil, asNative(err)
	}
	moves, err := c.planReset(ctx, req.GetTopic())
	if err != nil {
		return nil, asNative(err)
	}
	if req.GetOffsets() != nil {
		moves, err = chooseMoves(moves, req.GetOffsets().GetByPartition())
		if err != nil {
			return nil, err
		}
	}
	if err := svc.locate(ctx, moves, req); err != nil {
		return nil, err
	}
	if err := c.checkLoads(); err != nil {
		return nil, err
	}
	if !req.GetDryRun() {
		if err := c.commitReset(ctx, moves); err != nil {
			return nil, asNative(err)
		}
	}
	resp := &logv1.ResetGroupResponse{Name: c.name, IsNew: isNew}
	for _, m := range moves {
		resp.Partitions = append(resp.Partitions, svc.describeMove(m))
	}
	if req.GetDryRun() {
		svc.countMoves(ctx, resp, moves)
	}
	return resp, nil
}

// countTimeout is how long a dry run may read records to count them. The remaining offsets then count as records.
const countTimeout = 2 * time.Second

// countMoves sets how many records the group skips, and how many it gets again.
func (svc *Resets) countMoves(ctx context.Context, resp *logv1.ResetGroupResponse, moves []*move) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	for _, m := range moves {
		t, err := svc.Catalog.Find(m.row)
		if err != nil || m.cursor == nil {
			continue
		}
		extent, _ := svc.Catalog.Space.Extent(t) // after an error, the estimate serves
		from, to := max(m.cursor.Next, extent.Lowest), max(record.Offset(m.to), extent.Lowest)
		count, isBound := svc.Catalog.Records.Count(ctx, t, min(from, to), max(from, to))
		if from < to {
			resp.Skipped += count
		} else {
			resp.Repeated += count
		}
		resp.AtMost = resp.AtMost || isBound
	}
}

func (svc *Resets) describeMove(m *move) *logv1.ResetPartition {
	topic, partition, _ := record.SplitPartition(m.row)
	p := &logv1.ResetPartition{Topic: topic, Partition: uint32(partition), Committed: m.to, Next: m.next}
	if m.cursor != nil {
		p.Former = new(uint64(m.cursor.Next))
	}
	if t, err := svc.Catalog.Find(m.row); err == nil && uint64(t.Next) >= m.to { // the reset stands without these counts
		moved := new(machine.Consumer)
		moved.Next = record.Offset(m.to)
		moved.Committed.IsLast = true
		_, lag := svc.Catalog.Consumers.Backlog(t, moved, moved.Next)
		p.Next = uint64(t.Next)
		p.Held = lag.Held
		p.Holes = p.GetNext() - m.to - lag.Records - lag.Held
	}
	return p
}

// asNative converts a refusal in Kafka's terms for a gRPC client. It returns other errors as they are.
func asNative(err error) error {
	if refusal, ok := errors.AsType[*kafkaerr.Error](err); ok {
		return apierr.Precondition{Why: refusal.Why}
	}
	return err
}

// planReset returns a move without its target for each partition of a topic, for one partition, or with "" for each partition of
// the group's topics. It refuses what the state machine would refuse, because that judges each partition alone, and would move the others.
func (c *groupCall) planReset(ctx context.Context, asked string) ([]*move, error) {
	if err := c.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	g, _, err := c.Catalog.Consumers.Group(c.name)
	if err != nil {
		return nil, err
	}
	if g.MemberCount > 0 {
		return nil, c.hasMembers()
	}
	topics := []string{asked}
	if asked == "" {
		topics = c.committedTopics()
	}
	if len(topics) == 0 {
		return nil, apierr.Invalid{Field: "topic", Why: "the group has no committed offsets; name the topic in which it should get some"}
	}
	var moves []*move
	for _, topic := range topics {
		if err := c.permitTopic(topic, authz.ManageConsumers); err != nil {
			if asked == "" && !c.by.CanSee(topic) {
				err = apierr.PermissionDenied{Why: fmt.Sprintf(
					"resetting a whole group needs %s on all its topics; name one topic, or find the missing rule in the node's log", authz.ManageConsumers)}
			}
			return nil, err
		}
		rows, err := c.rowsOf(topic)
		if err != nil {
			return nil, err
		}
		if len(moves)+len(rows) > maxResetPartitions {
			return nil, apierr.Invalid{Field: "topic", Why: fmt.Sprintf("the group's topics have more than %d partitions; reset one topic at a time", maxResetPartitions)}
		}
		for i := range rows {
			m, err := c.planMove(&rows[i])
			if err != nil {
				return nil, err
			}
			moves = append(moves, m)
		}
	}
	return moves, nil
}

// committedTopics returns the sorted bare names of the topics in which the group has committed.
func (c *groupCall) committedTopics() (topics []string) {
	for _, cursor := range c.Catalog.Consumers.CursorsNamed(c.name) {
		if catalog.IsCommit(cursor) {
			topics = append(topics, record.BaseTopic(cursor.Topic))
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// rowsOf returns the partitions that Kafka's clients see of a topic, or the one that the name stands for. They are sorted by number.
func (c *groupCall) rowsOf(name string) ([]catalog.Topic, error) {
	topic, asked, isPartition := record.SplitPartition(name)
	rows, err := c.Catalog.Rows(topic)
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	rows = slices.DeleteFunc(rows, func(t catalog.Topic) bool {
		_, isListed := rowOf(&nodev1.GroupOffset{Topic: []byte(topic), Partition: int32(partitionOf(t.Name))})
		return !isListed || isPartition && partitionOf(t.Name) != asked
	})
	if len(rows) == 0 {
		return nil, apierr.TopicNotFound{Topic: name}
	}
	slices.SortFunc(rows, func(a, b catalog.Topic) int { return partitionOf(a.Name) - partitionOf(b.Name) })
	return rows, nil
}

func partitionOf(row string) int {
	_, partition, _ := record.SplitPartition(row)
	return partition
}

func (c *groupCall) planMove(t *catalog.Topic) (*move, error) {
	if c.Catalog.CheckRestore(t.Name) != nil {
		return nil, restoreRefusal(t.Name)
	}
	if t.IsCopy() {
		return nil, copyRefusal(t.Name)
	}
	m := &move{row: t.Name, cursor: c.Catalog.Consumers.Cursor(t.Name, c.name), next: uint64(t.Next), stable: uint64(t.ReadEnd())}
	if m.cursor == nil {
		return m, nil
	}
	if !catalog.IsCommit(m.cursor) {
		// Its reader would skip or repeat records, only because a group has the same name.
		return nil, c.resetRefusal(m.row, machine.Exists)
	}
	var err error
	m.freeEpoch, err = c.freeEpoch(m.cursor)
	if err != nil {
		return nil, err
	}
	if m.cursor.Term != 0 && m.freeEpoch != m.cursor.Epoch {
		return nil, c.resetRefusal(m.row, machine.Fenced)
	}
	return m, nil
}

// commitReset carries the moves out. One entry takes record.MaxCommitOffsets of them, so a larger reset is not atomic.
func (c *groupCall) commitReset(ctx context.Context, moves []*move) error {
	var offsets []entry.GroupOffset
	for _, m := range moves {
		details := []any{"offset", m.to}
		if m.cursor != nil {
			details = append(details, "from", uint64(m.cursor.Next))
		}
		c.by.AuditConsumer(record.Consumer{Topic: m.row, Name: c.name}, details...)
		// Only a cursor that the group has adopted before needs MayAdopt. Elsewhere it would take one that a native client has just created.
		isAdopted := m.cursor != nil && !m.cursor.Committed.IsCreator
		offsets = append(offsets, entry.GroupOffset{Topic: m.row, Offset: int64(m.to), MayAdopt: isAdopted, FreeEpoch: m.freeEpoch})
	}
	moved := 0
	for part := range slices.Chunk(offsets, record.MaxCommitOffsets) {
		verdicts, err := c.Replica.CommitOffsets(ctx, entry.GroupCommit{Group: c.name, Generation: -1, Creator: c.by.GroupCreator(), Offsets: part})
		if err != nil && moved > 0 {
			return apierr.OutcomeUnknown{} // most other errors say that nothing has changed
		}
		for i, v := range verdicts {
			if v == machine.Accepted {
				moved++
			} else if err == nil {
				err = c.resetRefusal(part[i].Topic, v)
			}
		}
		if err != nil && moved > 0 {
			return apierr.Precondition{Why: fmt.Sprintf("only %d of %d partitions have moved, so reset the group again: %s", moved, len(moves), kafkaerr.Message(err))}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *groupCall) hasMembers() error {
	return apierr.Precondition{Why: fmt.Sprintf(
		"the group has members, which would undo a reset; stop them first, and wait until 'logd group describe %s' shows none", c.name)}
}

// resetRefusal returns the error for a verdict on the move in one partition.
func (c *groupCall) resetRefusal(row string, v machine.Verdict) error {
	switch v {
	case machine.UnknownMember:
		return c.hasMembers()
	case machine.Exists:
		topic, partition, _ := record.SplitPartition(row)
		return apierr.Precondition{Why: fmt.Sprintf("a native client has created cursor %q in partition %d of topic %q, and the group has never had it; "+
			"move it with 'logd cursor rewind', or if no native client needs it, run 'logd cursor delete -topic %[3]s %[1]s' first", c.name, partition, topic)}
	}
	return c.commitRefusal(&entry.GroupCommit{Group: c.name}, &entry.GroupOffset{Topic: row}, v)
}
