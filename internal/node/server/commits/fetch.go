package commits

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// FetchOffsets returns a page of a group's committed offsets. It is linearizable.
func (svc *Service) FetchOffsets(ctx context.Context, req *nodev1.FetchOffsetsRequest) (*nodev1.FetchOffsetsResponse, error) {
	c, err := svc.begin(ctx, req.GetGroup(), len(req.GetPartitions()))
	if err == nil {
		// A client that misses its commit starts anew, by default at the end of the topic (KF4).
		err = svc.Progress.ConfirmLeader(ctx)
	}
	if err == nil && len(req.GetMemberId()) > 0 {
		err = c.checkMember(string(req.GetMemberId()))
	}
	if err == nil {
		err = c.checkRestores(req.GetPartitions())
	}
	if err != nil {
		refusal, err := call.SplitGroupError(err)
		return &nodev1.FetchOffsetsResponse{Error: refusal}, err
	}
	var p page
	// The pending offsets come first. In the other order, a commit between the two would go unnoticed.
	if req.GetRequireStable() && !svc.Replica.ReadState(func(m *machine.Machine) { p.pending = m.PendingPartitions(c.name) }) {
		return nil, catalog.ErrRestoring
	}
	cursors := svc.Catalog.Consumers.CursorsNamed(c.name)
	if req.GetAll() {
		c.fetchAll(&p, cursors, req.GetAfter())
	} else {
		c.fetchNamed(&p, cursors, req.GetPartitions())
	}
	return &nodev1.FetchOffsetsResponse{Offsets: p.offsets, More: p.isFull, Refusals: c.refusals}, nil
}

// checkMember keeps a removed member of a group of the type consumer from starting to read. Unlike Kafka it ignores the
// epoch, which a concurrent heartbeat may raise: some clients would then give up all their partitions.
func (c *groupCall) checkMember(id string) error {
	g, _, err := c.Catalog.Consumers.Group(c.name)
	if g.Type == entry.ConsumerGroup && !slices.ContainsFunc(g.Members, func(m entry.Member) bool { return m.ID == id }) {
		return kafkaerr.New(kerr.UnknownMemberID, "the group has no member %.100q; join it again", id)
	}
	return err
}

// checkRestores makes the client wait for a topic that is being restored. Its cursors return last, and a consumer that finds
// none starts anew, by default at the end of the topic.
func (c *groupCall) checkRestores(partitions []*nodev1.GroupOffset) error {
	for _, asked := range partitions {
		if row, canExist := rowOf(asked); canExist && c.Catalog.CheckRestore(row) != nil && c.by.CanSee(row) {
			return restoreRefusal(row)
		}
	}
	return nil
}

// page is the offsets of one response.
type page struct {
	offsets []*nodev1.GroupOffset
	bytes   int
	isFull  bool
	pending []string // the partitions to refuse because a transaction may still move their offsets; sorted
}

// refuseIfPending refuses the page's last offset, which is that of a partition, if the client must wait for a transaction.
// It would otherwise repeat the records that the transaction's producer has handled.
func (c *groupCall) refuseIfPending(p *page, row string) {
	if _, isPending := slices.BinarySearch(p.pending, row); isPending {
		last := len(p.offsets) - 1
		p.offsets[last].Offset = -1
		c.refuse(last, kafkaerr.New(kerr.UnstableOffsetCommit, "an open transaction has an offset for %q; retry", row))
	}
}

// add reports whether the page has taken the offset of a partition. cursor may be nil.
func (p *page) add(o *nodev1.GroupOffset, cursor *machine.Consumer) bool {
	o.Offset = -1
	if cursor != nil {
		o.Offset = cursor.GroupOffset()
		o.Metadata = []byte(cursor.Committed.Metadata)
	}
	p.bytes += len(o.GetTopic()) + len(o.GetMetadata())
	p.isFull = len(p.offsets) == record.MaxCommitOffsets || p.bytes > record.MaxCommitBytes
	if !p.isFull {
		p.offsets = append(p.offsets, o)
	}
	return !p.isFull
}

func search(cursors []*machine.Consumer, row string) (int, bool) {
	return slices.BinarySearchFunc(cursors, row, func(k *machine.Consumer, row string) int { return strings.Compare(k.Topic, row) })
}

func (c *groupCall) fetchAll(p *page, cursors []*machine.Consumer, after *nodev1.GroupOffset) {
	last, _ := rowOf(after)
	from, _ := search(cursors, last+"\x00")
	canSee := c.by.Grant.Visible()
	for _, cursor := range cursors[from:] {
		topic, partition, _ := record.SplitPartition(cursor.Topic)
		o := &nodev1.GroupOffset{Topic: []byte(topic), Partition: int32(partition)}
		if _, isListed := rowOf(o); !isListed || !canSee(topic) || catalog.IsInternal(cursor) {
			continue
		}
		if !p.add(o, cursor) {
			return
		}
		c.refuseIfPending(p, cursor.Topic)
	}
}

func (c *groupCall) fetchNamed(p *page, cursors []*machine.Consumer, partitions []*nodev1.GroupOffset) {
	for i, asked := range partitions {
		var cursor *machine.Consumer
		var denial error
		row, canExist := rowOf(asked)
		if canExist && !c.by.CanSee(row) {
			denial = c.permit(row, authz.Read)
		}
		if at, exists := search(cursors, row); exists && denial == nil {
			cursor = cursors[at]
		}
		if !p.add(new(nodev1.GroupOffset), cursor) {
			return
		}
		if denial != nil {
			c.refuse(i, denial)
		} else {
			c.refuseIfPending(p, row)
		}
	}
}
