package commits

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// DeleteGroups deletes an empty group with its own cursors. Native cursors of the same name stay.
func (svc *Service) DeleteGroups(ctx context.Context, req *nodev1.DeleteGroupsRequest) (*nodev1.DeleteGroupsResponse, error) {
	c, err := svc.begin(ctx, req.GetGroup(), 0)
	if err == nil {
		err = c.deleteGroup(ctx)
	}
	refusal, err := call.SplitGroupError(err)
	return &nodev1.DeleteGroupsResponse{Error: refusal}, err
}

func (c *groupCall) deleteGroup(ctx context.Context) error {
	g, err := c.confirmedGroup(ctx)
	if err != nil {
		return err
	}
	if g.MemberCount > 0 {
		return notEmpty(&g)
	}
	kafkas, native := c.Catalog.Consumers.CursorsByOwner(c.name)
	// Where the group has committed to a native cursor, a new member would resume there although the group was deleted.
	obstacles := slices.DeleteFunc(slices.Clone(native), func(k *machine.Consumer) bool { return !catalog.IsCommit(k) })
	if !g.HasRow && len(kafkas) == 0 {
		obstacles = native // the group only stands for them
	}
	inUse := c.nativeUses(kafkas, obstacles)
	d := entry.GroupDeletion{Name: c.name, Version: g.Version, WithGroup: true}
	for _, cursor := range slices.Concat(obstacles, kafkas) {
		denial := c.permit(cursor.Topic, authz.ManageConsumers)
		if denial != nil && !c.by.CanSee(cursor.Topic) {
			denial = kafkaerr.New(kerr.TopicAuthorizationFailed, "deleting a group needs %s on all its topics; the node's log names one", authz.ManageConsumers)
		}
		if err := cmp.Or(denial, c.checkDeletable(cursor.Topic, inUse, kerr.NonEmptyGroup)); err != nil {
			return err
		}
		d.Topics = append(d.Topics, cursor.Topic)
	}
	return c.delete(ctx, d)
}

// DeleteOffsets deletes some of a group's cursors.
func (svc *Service) DeleteOffsets(ctx context.Context, req *nodev1.DeleteOffsetsRequest) (*nodev1.DeleteOffsetsResponse, error) {
	c, err := svc.begin(ctx, req.GetGroup(), len(req.GetPartitions()))
	if err == nil {
		err = c.deleteOffsets(ctx, req.GetPartitions())
	}
	refusal, err := call.SplitGroupError(err)
	return &nodev1.DeleteOffsetsResponse{Error: refusal, Refusals: c.refusals}, err
}

func (c *groupCall) deleteOffsets(ctx context.Context, partitions []*nodev1.GroupOffset) error {
	g, err := c.confirmedGroup(ctx)
	if err != nil {
		return err
	}
	if g.MemberCount > 0 && g.ProtocolType != "consumer" {
		return notEmpty(&g) // nothing tells which topics its members read
	}
	kafkas, native := c.Catalog.Consumers.CursorsByOwner(c.name)
	inUse := c.nativeUses(kafkas, native)
	isSubscribed := c.subscriptionsOf(g.Members)
	d := entry.GroupDeletion{Name: c.name, Version: g.Version}
	for i, p := range partitions {
		row, err := c.permittedRow(p, authz.ManageConsumers)
		if err == nil {
			err = c.checkDeletable(row, inUse, kerr.GroupSubscribedToTopic)
		}
		_, hasCursor := search(kafkas, row)
		switch {
		case errors.As(err, new(*kafkaerr.Error)):
			c.refuse(i, err)
		case err != nil:
			return err
		case isSubscribed(string(p.GetTopic())):
			c.refuse(i, kafkaerr.New(kerr.GroupSubscribedToTopic, "a member reads topic %q; stop it first", p.GetTopic()))
		case hasCursor: // a cursor that appears there meanwhile may be a native one
			d.Topics = append(d.Topics, row)
		}
	}
	if len(d.Topics) == 0 {
		return c.checkLoads()
	}
	return c.delete(ctx, d)
}

// subscriptionsOf returns a test of whether any member reads a topic. An unreadable subscription stands for all topics.
func (svc *Service) subscriptionsOf(members []entry.Member) func(topic string) bool {
	topics := make(map[string]bool)
	for i := range members {
		for _, topic := range members[i].Subscription.Names() {
			topics[topic] = true
		}
		// Each topic of a pattern is in some member's target.
		for _, t := range svc.Catalog.NamePartitions(members[i].Target) {
			topics[t.Topic] = true
		}
		for _, p := range members[i].Protocols {
			// Every version begins with the fields of version 0, and clients disagree about the rest.
			metadata := []byte(p.Metadata)
			copy(metadata, []byte{0, 0})
			var subscription kmsg.ConsumerMemberMetadata
			if subscription.ReadFrom(metadata) != nil {
				return func(string) bool { return true }
			}
			for _, topic := range subscription.Topics {
				topics[topic] = true
			}
		}
	}
	return func(topic string) bool { return topics[topic] }
}

func (c *groupCall) confirmedGroup(ctx context.Context) (catalog.KafkaGroup, error) {
	if err := c.Progress.ConfirmLeader(ctx); err != nil {
		return catalog.KafkaGroup{}, err
	}
	g, exists, err := c.Catalog.Consumers.Group(c.name)
	if err == nil && !exists {
		err = kafkaerr.New(kerr.GroupIDNotFound, "the group does not exist")
	}
	return g, cmp.Or(c.checkLoads(), err)
}

func notEmpty(g *catalog.KafkaGroup) error {
	return kafkaerr.New(kerr.NonEmptyGroup, "the group has %d members; stop them first", g.MemberCount)
}

// nativeUses returns, by the topic's bare name, why a native client may need the cursor there.
func (c *groupCall) nativeUses(kafkas, native []*machine.Consumer) map[string]string {
	uses := make(map[string]string)
	for _, cursor := range kafkas {
		if c.Replica.Consumers().HasReader(cursor) {
			uses[record.BaseTopic(cursor.Topic)] = "has read it within the last minute"
		}
	}
	for _, cursor := range native {
		uses[record.BaseTopic(cursor.Topic)] = "has created it or moved it last"
	}
	return uses
}

// checkDeletable returns nil if the group's cursor in a partition may go. uses comes from nativeUses, and code is the refusal
// for such a cursor.
func (c *groupCall) checkDeletable(row string, uses map[string]string, code *kerr.Error) error {
	t, err := c.Catalog.Find(row)
	topic := record.BaseTopic(row)
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return missingPartition(row)
	case c.Catalog.CheckRestore(row) != nil:
		return restoreRefusal(row)
	case t.IsCopy():
		return copyRefusal(row)
	case err != nil || uses[topic] == "":
		return err
	}
	return kafkaerr.New(code, "Kafka's calls do not delete cursor %q of topic %q, since a native client %s; "+
		"if none needs it, run 'logd cursor delete -topic %[2]s %[1]s'", c.name, topic, uses[topic])
}

func (c *groupCall) delete(ctx context.Context, d entry.GroupDeletion) error {
	if err := c.checkLoads(); err != nil {
		return err
	}
	c.auditDeletion(d.Topics)
	v, err := c.Replica.DeleteGroup(ctx, d)
	switch {
	case err != nil || v == machine.Accepted:
		return err
	case v == machine.GroupsFull:
		return kafkaerr.New(kerr.GroupMaxSizeReached, "a restored group needs a place among the cluster's %d groups even to be deleted; "+
			"delete another first, or use 'logd cursor delete'", machine.MaxGroups)
	}
	// The proxy repeats the call, which then sees the new state.
	return apierr.NotSent{Why: "the group has just changed; retry"}
}
