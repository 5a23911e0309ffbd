package produce

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// WithoutPartitions returns in, with records that go to the partition of their key.
func (in Input) WithoutPartitions() Input {
	return func(yield func(Item, error) bool) {
		for item, err := range in {
			item.Partition = nil
			if !yield(item, err) {
				return
			}
		}
	}
}

// KeepingPartitions returns in, in which only those records name a partition that must be sent there. The others go to the
// target's name. It warns of the first record that the target cannot keep in its partition.
//
// It asks for the target's partitions at the first record that names one, so other input costs no call.
func (in Input) KeepingPartitions(ctx context.Context, c *client.Client, t Target, warnf func(format string, args ...any)) Input {
	return func(yield func(Item, error) bool) {
		p := placer{client: c, target: t, warnf: warnf}
		for item, err := range in {
			if err == nil && item.Partition != nil {
				item.Partition, err = p.place(ctx, item)
			}
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}

// placer decides where the records of a copy go.
type placer struct {
	client *client.Client
	target Target
	warnf  func(format string, args ...any)

	count     uint32 // the partitions that the target's name stands for; 0: not known yet
	hasWarned bool
}

// place returns the partition to which the record must be sent, or nil for the target's name.
func (p *placer) place(ctx context.Context, item Item) (_ *uint32, err error) {
	if p.count == 0 {
		p.count, err = p.countPartitions(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s names a partition, but those of the topic are unknown: %w; -keep-partitions=false does without them", item.origin, err)
		}
	}
	source := *item.Partition
	_, first, _ := record.SplitPartition(p.target.Topic)
	isKept := source >= uint32(first) && source-uint32(first) < p.count
	if !isKept && !p.hasWarned {
		p.hasWarned = true
		p.warnf("%s is from partition %d, but %s. -keep-partitions=false hides this warning", item.origin, source, p.consequence())
	}
	if !isKept || p.count == 1 {
		return nil, nil
	}
	return item.Partition, nil
}

func (p *placer) countPartitions(ctx context.Context) (uint32, error) {
	name := p.target.Topic
	isOneAnyway := name == "" || record.BaseTopic(name) != name || p.target.Expected != nil
	if isOneAnyway {
		return 1, nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.target.Timeout)
	defer cancel()
	topic, err := p.client.Topic(name).Describe(ctx)
	if apierr.ReasonOf(err) == apierr.ReasonTopicNotFound { // the first record creates it
		return 1, nil
	}
	return max(topic.GetPartitions(), 1), err
}

// consequence says what happens to a record whose partition the target lacks.
func (p *placer) consequence() string {
	name := p.target.Topic
	switch {
	case name == "":
		return "the command has no -topic, so it ignores partitions"
	case record.BaseTopic(name) != name:
		return "all records go to " + name + ", in the order of the input"
	case p.target.Expected != nil:
		return "with -expected-offset all records go to one partition"
	case p.count == 1:
		return "topic " + name + " has one partition, which gets all records in the order of the input"
	}
	return fmt.Sprintf("topic %s has only %d partitions. Records of the missing ones go to the partition of their key, and the others keep theirs", name, p.count)
}

// topicOf returns the name to which a line is sent.
func (t Target) topicOf(line recordjson.Line) string {
	if line.Partition == nil {
		return t.Topic
	}
	return record.PartitionName(t.Topic, int(*line.Partition))
}

// locate completes the location of a line's record. A response names no partition if the request has named one.
func locate(line recordjson.Line, at client.Location) client.Location {
	if line.Partition != nil {
		at.Partition = line.Partition
	}
	return at
}

// arrangement is lines as the parts of one batch.
type arrangement struct {
	parts []*logv1.TopicRecords
	slots []slot // one for each line
}

// slot is where a line's record lies among the parts.
type slot struct{ part, record int }

// arrange puts the first lines into parts, as many as fit into the parts of one batch.
//
// The log has a batch's records part by part. So a record joins the last part of its partition, unless it would overtake a
// record of its key. For example, the keys a, b, c and b in the partitions 0, 1, 0 and 0 become three parts: a and c
// for partition 0, b for partition 1, and b for partition 0.
func (t Target) arrange(lines []recordjson.Line) (a arrangement) {
	lastOfTopic := map[string]int{}
	lastOfKey := map[string]int{}
	for _, line := range lines {
		topic := t.topicOf(line)
		key := line.Record.GetKey()
		part, isOpen := lastOfTopic[topic]
		if !isOpen || part < lastOfKey[string(key)] {
			if len(a.parts) == record.MaxParts {
				break
			}
			part = len(a.parts)
			lastOfTopic[topic] = part
			a.parts = append(a.parts, &logv1.TopicRecords{Topic: topic, ExpectedOffset: t.Expected})
		}
		// Nothing can overtake the first part, so a call with only one part needs no keys.
		if part > 0 && (len(key) > 0 || line.Record.GetEmptyKey()) {
			lastOfKey[string(key)] = part
		}
		a.slots = append(a.slots, slot{part, len(a.parts[part].Records)})
		a.parts[part].Records = append(a.parts[part].Records, line.Record)
	}
	return a
}
