package erase

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Plan is an erasure in progress.
type Plan struct {
	cluster    *Cluster
	selection  Selection
	partitions []*partitionPlan
}

func rowOf(name string) string {
	row, _ := record.ResolveTopic(name)
	return row
}

// Covers reports whether the selected records or their copies can be in the topic or partition with that name.
func (s Selection) Covers(name string) bool {
	base, partition, _ := record.SplitPartition(name)
	ownBase, ownPartition, namesPartition := record.SplitPartition(s.Topic)
	suffixes, hasPrefix := strings.CutPrefix(base, ownBase)
	coversAll := !namesPartition && s.Offsets == nil
	isRelated := hasPrefix && strings.ReplaceAll(suffixes, record.DeadSuffix, "") == ""
	return isRelated && (coversAll || partition == ownPartition)
}

// Find searches for the records, and changes nothing.
func (c *Cluster) Find(ctx context.Context, s Selection) (*Plan, error) {
	selections, err := c.split(ctx, s)
	if err != nil {
		return nil, err
	}
	p := &Plan{cluster: c, selection: s}
	for i, one := range selections {
		partition, err := c.findInPartition(ctx, one)
		// Of a deleted topic, only the dead letters of other partitions may be left.
		mayBeMissing := i == 0 && len(selections) > 1 && s.TopicID == 0
		if mayBeMissing && errors.As(err, new(apierr.TopicNotFound)) {
			continue
		}
		if err != nil {
			return nil, err
		}
		p.partitions = append(p.partitions, partition)
	}
	return p, nil
}

// split returns a selection for each partition that s covers, beginning with partition 0. It goes by the names in the cluster
// and not by the topic's count, since dead letters outlive their partition.
func (c *Cluster) split(ctx context.Context, s Selection) (selections []Selection, _ error) {
	if _, namesPartition := record.ResolveTopic(s.Topic); namesPartition {
		return []Selection{s}, nil
	}
	var numbered []*logv1.Topic
	err := c.retry(ctx, func(ctx context.Context, _ func()) (err error) {
		numbered, err = topiclist.Numbered(ctx, c.topics(), s.Topic)
		return err
	})
	hasPartitions := slices.ContainsFunc(numbered, func(t *logv1.Topic) bool { return t.GetPartitions() > 1 })
	if err != nil || !hasPartitions {
		return []Selection{s}, err
	}
	if err := c.checkOffsetsAreClear(ctx, s); err != nil {
		return nil, err
	}
	ids := s.partitionIDs(numbered)
	for _, partition := range slices.Sorted(maps.Keys(ids)) {
		one := s
		one.Topic = record.PartitionName(s.Topic, partition)
		one.TopicID = ids[partition]
		if partition == 0 || one.TopicID == 0 || !s.isNewerThanSource(one.Topic) {
			selections = append(selections, one)
		}
	}
	return selections, nil
}

// checkOffsetsAreClear refuses offsets that could belong to several partitions. In a mirror's target they belong to partition 0,
// since the source has accepted them.
func (c *Cluster) checkOffsetsAreClear(ctx context.Context, s Selection) error {
	if s.Offsets == nil || s.Ends != nil {
		return nil
	}
	t, err := c.describe(ctx, s.Topic)
	if err != nil {
		return err
	}
	return topiclist.CheckSingle(t)
}

// partitionIDs returns the TopicID for each partition that s covers. It is 0 where only dead letters are left.
func (s Selection) partitionIDs(numbered []*logv1.Topic) map[int]uint64 {
	ids := make(map[int]uint64)
	for _, t := range numbered {
		base, partition, _ := record.SplitPartition(t.GetName())
		switch _, isKnown := ids[partition]; {
		case !s.Covers(t.GetName()):
		case base == s.Topic:
			ids[partition] = t.GetId()
		case !isKnown:
			ids[partition] = 0
		}
	}
	ids[0] = s.TopicID
	return ids
}

// isNewerThanSource reports whether a mirror has added a partition since the search of its source, which keeps those records.
func (s Selection) isNewerThanSource(partition string) bool {
	_, hasTopic := s.Ends[s.Topic]
	_, hasPartition := s.sources[partition]
	return hasTopic && !hasPartition && !strings.HasSuffix(partition, record.DeadSuffix)
}

// Run erases the records, and the copies that have appeared since Find. The response covers all of them. After an error, a
// new plan finds what is left. After a success, Check says whether anything is.
func (p *Plan) Run(ctx context.Context) (*logv1.EraseResponse, error) {
	for _, partition := range p.partitions {
		if err := partition.run(ctx); err != nil {
			return nil, err
		}
	}
	// This purges even if nothing was found: the log also holds the copies that it has refused meanwhile.
	return call(ctx, p.cluster, p.cluster.topics().Erase, &logv1.EraseRequest{SearchedTopic: p.selection.Topic})
}

// Check returns an error unless Run has done all that the selection asks for.
func (p *Plan) Check() error {
	errs := []error{p.CheckCopies()}
	for _, partition := range p.partitions {
		errs = append(errs, partition.checkKeyDeleted())
	}
	return errors.Join(errs...)
}

// CheckCopies returns an error if the plan leaves dead letters that may be copies of its records.
func (p *Plan) CheckCopies() error {
	var errs []error
	for _, partition := range p.partitions {
		errs = append(errs, partition.checkHidden(), partition.checkDoubtful())
	}
	return errors.Join(errs...)
}

// Found lists the topics and partitions with any records, copies or tombstones. If the selected topic has none, it comes
// first with no offsets.
func (p *Plan) Found() (list []Found) {
	for _, partition := range p.partitions {
		list = append(list, partition.found()...)
	}
	if !slices.ContainsFunc(list, func(f Found) bool { return record.BaseTopic(f.Topic) == record.BaseTopic(p.selection.Topic) }) {
		return slices.Insert(list, 0, Found{Topic: p.selection.Topic})
	}
	return list
}

// ForMirror returns the selection that erases the same records in a mirror's target.
func (p *Plan) ForMirror() Selection {
	s := p.selection
	s.TopicID = 0 // the copy has another id
	s.Ends = make(map[string]uint64)
	s.sources = make(map[string]sourceFindings)
	for _, partition := range p.partitions {
		partition.tellMirror(&s)
	}
	return s
}
