package commits

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// CommitOffsets creates or moves a group's cursors, in one entry.
func (svc *Service) CommitOffsets(ctx context.Context, req *nodev1.CommitOffsetsRequest) (*nodev1.CommitOffsetsResponse, error) {
	c, err := svc.begin(ctx, req.GetGroup(), len(req.GetOffsets()))
	if err == nil {
		err = c.commit(ctx, req)
	}
	refusal, err := call.SplitGroupError(err)
	return &nodev1.CommitOffsetsResponse{Error: refusal, Refusals: c.refusals}, err
}

// commit leaves every decision that needs the current state to the state machine, so it confirms no leadership first.
func (c *groupCall) commit(ctx context.Context, req *nodev1.CommitOffsetsRequest) error {
	commit, indexes, err := c.prepare(req)
	if err != nil || len(indexes) == 0 {
		return err
	}
	verdicts, err := c.Replica.CommitOffsets(ctx, commit)
	c.refuseOffsets(&commit, indexes, verdicts)
	return err
}

// PendingCommit is a commit for a transaction, which the caller stores.
type PendingCommit struct {
	entry.GroupCommit // it has no Offsets if all are refused
	call              *groupCall
	indexes           []int
}

// PrepareCommit makes the checks of CommitOffsets that precede its entry.
func (svc *Service) PrepareCommit(ctx context.Context, req *nodev1.CommitOffsetsRequest) (p PendingCommit, err error) {
	p.call, err = svc.begin(ctx, req.GetGroup(), len(req.GetOffsets()))
	if err == nil {
		p.GroupCommit, p.indexes, err = p.call.prepare(req)
	}
	return p, err
}

// Refusals returns the refusals of the request's offsets, given the state machine's verdicts on p.Offsets.
func (p *PendingCommit) Refusals(verdicts []machine.Verdict) []*nodev1.OffsetRefusal {
	p.call.refuseOffsets(&p.GroupCommit, p.indexes, verdicts)
	return p.call.refusals
}

// prepare returns the commit of the offsets that the caller may commit, and their indexes in the request.
func (c *groupCall) prepare(req *nodev1.CommitOffsetsRequest) (commit entry.GroupCommit, indexes []int, _ error) {
	commit = entry.GroupCommit{Group: c.name, Generation: int64(req.GetGeneration()), Member: string(req.GetMemberId()), InstanceID: string(req.GetInstanceId())}
	commit.Creator = c.by.GroupCreator()
	var topic string
	var isManager bool
	for i, p := range req.GetOffsets() {
		row, err := c.permittedRow(p, authz.Commit)
		if err != nil {
			c.refuse(i, err)
			continue
		}
		if topic != string(p.GetTopic()) {
			topic = string(p.GetTopic())
			isManager = c.by.Grant.Can(topic, authz.ManageConsumers)
		}
		cursor := c.Catalog.Consumers.Cursor(row, c.name)
		o := entry.GroupOffset{Topic: row, Offset: p.GetOffset(), Metadata: string(p.GetMetadata())}
		o.MayAdopt = isManager || continues(cursor, o.Offset)
		o.FreeEpoch, err = c.freeEpoch(cursor)
		if err != nil {
			return commit, nil, err
		}
		commit.Offsets = append(commit.Offsets, o)
		indexes = append(indexes, i)
	}
	c.auditMoves(&commit)
	return commit, indexes, nil
}

// continues reports whether a commit goes on from where a native call has put a cursor, which may be nil. That needs no more
// than a native commit does. Once the group has moved the cursor, it may also go back, as with its own.
func continues(cursor *machine.Consumer, offset int64) bool {
	return cursor != nil && (cursor.Committed.IsLast || offset >= int64(cursor.Next))
}

func (c *groupCall) refuseOffsets(commit *entry.GroupCommit, indexes []int, verdicts []machine.Verdict) {
	for i, v := range verdicts {
		if v != machine.Accepted {
			c.refuse(indexes[i], c.commitRefusal(commit, &commit.Offsets[i], v))
		}
	}
}

// freeEpoch returns the entry.GroupOffset.FreeEpoch for a cursor, which may be nil.
func (c *groupCall) freeEpoch(cursor *machine.Consumer) (uint64, error) {
	if cursor == nil || cursor.Term == 0 {
		return 0, nil
	}
	if isOwned, err := c.Replica.Consumers().IsOwned(cursor); isOwned || err != nil {
		return 0, err
	}
	return cursor.Epoch, nil
}

func (c *groupCall) commitRefusal(commit *entry.GroupCommit, o *entry.GroupOffset, v machine.Verdict) error {
	cursor := record.Consumer{Topic: o.Topic, Name: c.name}
	switch v {
	case machine.NotFound:
		return missingPartition(o.Topic)
	case machine.Restoring:
		return restoreRefusal(o.Topic)
	case machine.Mirrored:
		return copyRefusal(o.Topic)
	case machine.UnknownMember:
		return kafkaerr.New(kerr.UnknownMemberID, "the group has no member %.100q; join it, or commit without a generation while it is empty", commit.Member)
	case machine.OldGeneration:
		return kafkaerr.New(kerr.IllegalGeneration, "the group is not in generation %d; join it again", commit.Generation)
	case machine.Stale:
		return kafkaerr.New(kerr.StaleMemberEpoch, "the member is not in epoch %d, and has not owned the partition since; commit after its next heartbeat", commit.Generation)
	case machine.InstanceFenced:
		return kafkaerr.New(kerr.FencedInstanceID, "another member has taken the instance id %.100q; give each consumer its own", commit.InstanceID)
	case machine.Rebalancing:
		return kafkaerr.New(kerr.RebalanceInProgress, "the group awaits its assignments")
	case machine.GroupsFull:
		return kafkaerr.New(kerr.GroupMaxSizeReached, "the cluster allows %d groups with %d MiB, and a principal 80%% of that; delete unused groups",
			machine.MaxGroups, machine.MaxGroupStateBytes>>20)
	case machine.StateFull:
		return kafkaerr.New(kerr.OffsetMetadataTooLarge, "the metadata of %s exceeds %d bytes, or this principal's share of the %d MiB of all groups; "+
			"shorten it, or delete unused groups", cursor, record.MaxCommitMetadata, machine.MaxGroupStateBytes>>20)
	case machine.Fenced:
		return kafkaerr.New(kerr.InvalidCommitOffsetSize, "an exclusive stream owns %s; stop it, or use another group id", cursor)
	case machine.Exists:
		// The rules may have changed since, and then a retry succeeds.
		denial := cmp.Or[error](c.permit(o.Topic, authz.ManageConsumers), kerr.NotCoordinator)
		return kafkaerr.New(kafkaerr.Group.CodeOf(denial), "the commit would rewind %s, which a native call has placed: %v", cursor, denial)
	}
	return c.Errors.StatusFor(c.by, nodev1.Kafka_CommitOffsets_FullMethodName, &dispatch.RefusedError{Consumer: cursor, Verdict: v})
}
