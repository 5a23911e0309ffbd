package topicrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// Plan says what a restore brings back, and what it deletes.
type Plan struct {
	Cluster       string    `json:"cluster_id"`
	Topic         string    `json:"topic"`
	SourceTopic   string    `json:"source_topic"`
	SourceCluster string    `json:"source_cluster_id"`
	SourceTime    time.Time `json:"source_time"`

	Returns  []ReturningTopic `json:"returns"` // the topic, and then its dead letters
	Cursors  []string         `json:"cursors"`
	Groups   []string         `json:"groups"`
	Queues   []string         `json:"queues"`
	Replaces []ReplacedTopic  `json:"replaces"`
	// Revives has those of Queues that were deleted after the source was made.
	Revives []string `json:"revived_queues,omitempty"`

	// Erased is what the listed erasures have done; nil with -no-erasures.
	Erased *tally `json:"erased,omitempty"`
	// LastErasure is the cluster's last erasure under the source's name, if that may be later than the source.
	LastErasure time.Time `json:"last_erasure,omitzero"`
	// SharedBytes is the cluster's retain.size, if the topic counts towards it.
	SharedBytes int64 `json:"cluster_retain_bytes,omitempty"`

	// As the cluster has reported them, for the name in the source and that in the cluster.
	lastErasure, lastErasureOfTarget int64
}

// ReturningTopic is a whole topic that a restore brings back. Its counts include holes and placeholders.
type ReturningTopic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Offsets    uint64 `json:"offsets"`
	HasKeys    bool   `json:"has_keys,omitempty"`
	// Expired is how many offsets are older than AgeSeconds, the age that applies in the cluster.
	Expired    uint64  `json:"expired_offsets"`
	AgeSeconds float64 `json:"age_seconds"`
}

// ReplacedTopic is a whole topic that a restore deletes.
type ReplacedTopic struct {
	Name       string `json:"name"`
	Offsets    uint64 `json:"offsets"`
	Consumers  int    `json:"consumers"`
	Partitions int    `json:"partitions"`
}

// makePlan compares the import with the cluster, and returns an error if the restore must not begin.
func (j *job) makePlan(ctx context.Context) (*Plan, error) {
	d, err := j.cluster.describe(ctx, j.name())
	if err != nil {
		return nil, err
	}
	source := j.dir.state.Origin
	p := &Plan{
		Cluster: d.GetClusterId(), Topic: j.name(), SourceTopic: j.Topic, SourceCluster: source.Cluster, SourceTime: source.Time,
		Cursors: []string{}, Groups: []string{}, Queues: []string{}, Replaces: []ReplacedTopic{},
		Erased: j.dir.state.Erased, lastErasureOfTarget: d.GetLastErasure().GetUnixNano(),
	}
	if err := j.noteLastErasure(ctx, p); err != nil {
		return nil, err
	}
	imported, err := j.imported(ctx)
	if err != nil {
		return nil, err
	}
	if err := j.noteReturns(ctx, p, imported, d); err != nil {
		return nil, err
	}
	if err := j.notePresent(ctx, p, d); err != nil {
		return nil, err
	}
	if err := j.checkSharedSize(ctx, p.SharedBytes); err != nil {
		return nil, err
	}
	return p, nil
}

var errUnlistedErasures = errors.New("-no-erasures is refused")

// noteLastErasure refuses -no-erasures if the cluster has erased records since the source was made, or cannot rule that out (U2).
func (j *job) noteLastErasure(ctx context.Context, p *Plan) error {
	d, err := j.cluster.describeWith(ctx, &nodev1.DescribeRequest{ErasuresOf: j.Topic})
	if err != nil {
		return err
	}
	p.lastErasure = d.GetLastErasure().GetUnixNano()
	at := time.Unix(0, p.lastErasure).UTC()
	if p.lastErasure == 0 || at.Before(p.SourceTime) {
		return nil
	}
	p.LastErasure = at
	if j.Erasures != nil {
		return nil
	}
	finding := fmt.Sprintf("records of topic %q were erased at %s", j.Topic, at.Format(offline.PointTimeLayout))
	if d.GetLastErasure().GetForgotten() {
		finding = fmt.Sprintf("the cluster does not remember whether records of topic %q were erased before %s", j.Topic, at.Format(offline.PointTimeLayout))
	}
	return fmt.Errorf("%w: %s, and the source is from %s. List the erasures since then in a file for -erasures, which may be empty",
		errUnlistedErasures, finding, p.SourceTime.Format(offline.PointTimeLayout))
}

func (j *job) noteReturns(ctx context.Context, p *Plan, imported, present *description) error {
	limits, err := j.cluster.retention(ctx)
	if err != nil {
		return err
	}
	for _, t := range imported.GetTopics() { // partition 0 of a topic sorts before its others
		name := record.BaseTopic(t.GetName())
		if name == t.GetName() {
			p.Returns = append(p.Returns, ReturningTopic{Name: name, HasKeys: apiconf.FromNode(t).Keys != record.NoKeys})
		}
		age, err := ageOf(imported, t, time.Duration(limits.GetAgeNanos()))
		if err != nil {
			return err
		}
		age = cmp.Or(present.declaredAge(name), age)
		sum := &p.Returns[slices.IndexFunc(p.Returns, func(r ReturningTopic) bool { return r.Name == name })]
		if err := cmp.Or(j.addPartition(ctx, sum, t, age), p.addConsumers(t)); err != nil {
			return err
		}
		if !apiconf.FromNode(t).HasOwnRetention() {
			p.SharedBytes = limits.GetBytes()
		}
	}
	return nil
}

// ageOf returns the age by which the records of an imported partition will expire in the cluster, or 0.
func ageOf(imported *description, t *nodev1.MirrorTopic, clusterAge time.Duration) (time.Duration, error) {
	if config := apiconf.FromNode(t); config.HasOwnRetention() {
		return config.RetainAge, nil
	}
	source, isLetters := strings.CutSuffix(t.GetName(), record.DeadSuffix)
	if !isLetters || clusterAge == 0 {
		return clusterAge, nil
	}
	age := clusterAge
	consumers, err := consumersOf(imported.row(source))
	for _, c := range consumers {
		if c.Queue {
			age = max(age, c.Effective().DeadAge)
		}
	}
	return age, err
}

func (j *job) addPartition(ctx context.Context, sum *ReturningTopic, t *nodev1.MirrorTopic, age time.Duration) error {
	sum.Partitions++
	sum.Offsets += readableOffsets(t)
	if age == 0 {
		return nil
	}
	base, partition, _ := record.SplitPartition(t.GetName())
	return j.node.calls.call(ctx, func(ctx context.Context) error {
		topic := j.node.calls.leader.Topic(record.PartitionName(base, partition))
		first, err := topic.OffsetAt(ctx, time.Unix(0, 0)) // the holes before it have no age
		if err != nil {
			return err
		}
		firstKept, err := topic.OffsetAt(ctx, time.Now().Add(-age))
		if err != nil {
			return err
		}
		sum.Expired += record.GapsOf(t.GetGaps()).Count(record.Offset(first), record.Offset(firstKept))
		sum.AgeSeconds = max(sum.AgeSeconds, age.Seconds())
		return nil
	})
}

// addConsumers lists those of a partition of the topic itself.
func (p *Plan) addConsumers(t *nodev1.MirrorTopic) error {
	if record.BaseTopic(t.GetName()) != p.Topic {
		return nil
	}
	consumers, err := consumersOf(t)
	for _, c := range consumers {
		names := &p.Cursors
		if c.Queue {
			names = &p.Queues
		} else if _, isGroup := t.GetCursorCommits()[c.Name]; isGroup {
			names = &p.Groups
		}
		if at, isListed := slices.BinarySearch(*names, c.Name); !isListed {
			*names = slices.Insert(*names, at, c.Name)
		}
	}
	return err
}

func (j *job) notePresent(ctx context.Context, p *Plan, d *description) error {
	topics, err := j.checkPresent(ctx, d)
	if err != nil {
		return err
	}
	for _, t := range topics {
		i := slices.IndexFunc(p.Returns, func(r ReturningTopic) bool { return r.Name == t.name })
		if t.obstacle != "" && i >= 0 && t.partitions > p.Returns[i].Partitions {
			return fmt.Errorf("topic %q has %d partitions, and the source has %d. It cannot be replaced, since it %s, or restore under another name with -as",
				t.name, t.partitions, p.Returns[i].Partitions, t.obstacle)
		}
		if t.isWritten || t.consumers > 0 {
			p.Replaces = append(p.Replaces, ReplacedTopic{t.name, t.offsets, t.consumers, t.partitions})
		}
	}
	for _, name := range record.QueueNames(d.row(p.Topic).GetDeletedQueues()).All() {
		if slices.Contains(p.Queues, name) {
			p.Revives = append(p.Revives, name)
		}
	}
	return nil
}
