package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/clients/mirrorcall"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

var (
	errNewErasure = errors.New("nothing was changed: records of the topic have been erased since the restore showed its plan; add them to -erasures, and repeat the command")
	errAborted    = errors.New("the restore was aborted")
)

// cluster calls the leader of the cluster that gets the topic, or the private node.
type cluster struct {
	connect *cli.Connect
	leader  *leaderconn.Client
	id      string   // "" before the first description
	nodes   []string // their addresses, as of the last description
}

func dialCluster(ctx context.Context, connect *cli.Connect) (*cluster, error) {
	if connect.Cert == "" {
		return nil, cli.Usagef("a restore needs a node's -address and a certificate of role admin. For logd serve or logd dev, give -data-dir instead")
	}
	leader, err := connect.DialLeader()
	if err != nil {
		return nil, err
	}
	leader.LearnServers(ctx)
	return &cluster{connect: connect, leader: leader}, nil
}

func (c *cluster) close() { _ = c.leader.Close() } // nothing is in flight

// call repeats an idempotent call across a change of the leader.
func (c *cluster) call(ctx context.Context, do func(context.Context) error) error {
	return c.leader.Retry(ctx, c.canRetry, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
		defer cancel()
		return do(ctx)
	})
}

func (c *cluster) canRetry(err error) bool {
	// Until the cluster has responded once, a failed connection probably means a wrong address.
	return apierr.CanRetryIdempotent(err) && (c.id != "" || apierr.Answered(err))
}

// description is the cluster with the partitions of one topic and of its dead letters, sorted by their stored names.
type description struct{ *nodev1.Description }

// describe returns the partitions of a topic and of its dead letters, and its last erasure.
func (c *cluster) describe(ctx context.Context, topic string) (*description, error) {
	return c.describeWith(ctx, &nodev1.DescribeRequest{Patterns: []string{topic}, ErasuresOf: topic})
}

func (c *cluster) describeWith(ctx context.Context, req *nodev1.DescribeRequest) (*description, error) {
	var d description
	err := c.call(ctx, func(ctx context.Context) (err error) {
		d.Description, err = mirrorcall.Pager{}.Describe(ctx, nodev1.NewMirrorClient(c.leader.Conn()), req)
		return err
	})
	switch {
	case cli.Code(err) == "Unimplemented":
		return nil, fmt.Errorf("%w\nA restore needs the address of a node, and not of a proxy. For logd serve or logd dev, give -data-dir", err)
	case err != nil:
		return nil, err
	}
	slices.SortFunc(d.GetTopics(), func(a, b *nodev1.MirrorTopic) int { return strings.Compare(a.GetName(), b.GetName()) })
	c.id = d.GetClusterId()
	c.nodes = d.GetAddresses()
	return &d, nil
}

// row returns the partition with a stored name, or nil.
func (d *description) row(name string) *nodev1.MirrorTopic {
	i, exists := slices.BinarySearchFunc(d.GetTopics(), name, func(t *nodev1.MirrorTopic, name string) int { return strings.Compare(t.GetName(), name) })
	if !exists {
		return nil
	}
	return d.GetTopics()[i]
}

func consumerCount(t *nodev1.MirrorTopic) int { return len(t.GetConsumers()) + len(t.GetQueues()) }

// consumersOf decodes the cursors and queues of a partition, without their jobs and commits.
func consumersOf(t *nodev1.MirrorTopic) (all []entry.Progress, _ error) {
	for _, encoded := range t.GetConsumers() {
		f := entry.Fields{Rest: encoded}
		all = append(all, f.Progress())
	}
	for _, q := range t.GetQueues() {
		k, err := entry.DecodeCopiedConsumer(q.GetHead())
		if err != nil {
			return nil, err
		}
		all = append(all, k.Progress)
	}
	return all, nil
}

// linkState returns the state of the link to a peer, or 0 if there is none.
func (d *description) linkState(peer string) entry.MirrorOp {
	for _, l := range d.GetLinks() {
		if l.GetPeer() == peer {
			return entry.MirrorOp(l.GetState())
		}
	}
	return 0
}

// holder returns a link that keeps clients from writing the topic or its dead letters, or nil.
func (d *description) holder(topic string) *nodev1.MirrorLink {
	for _, l := range d.GetLinks() {
		state := entry.MirrorOp(l.GetState())
		if (state == entry.Follow || state == entry.Seal) && slices.ContainsFunc(entry.WithLetters(topic), entry.Patterns(l.GetPatterns()).Match) {
			return l
		}
	}
	return nil
}

// isRestoredBy reports whether the topic still is the one that the restore with that peer has made.
func (d *description) isRestoredBy(peer string) bool {
	return len(d.GetTopics()) > 0 && d.GetTopics()[0].GetOrigin().GetClusterId() == peer
}

// change commits a change of a restore's link, and returns the cluster's refusal or "".
func (c *cluster) change(ctx context.Context, change entry.MirrorChange) (refusal string, err error) {
	change.Restore.IsSet = true
	req := &nodev1.MirrorChangeRequest{ClusterId: c.id, Change: entry.ChangeMirror(change)}
	err = c.call(ctx, func(ctx context.Context) error {
		resp, err := nodev1.NewMirrorClient(c.leader.Conn()).ChangeLink(ctx, req)
		refusal = resp.GetRefusal()
		return err
	})
	return refusal, err
}

// follow makes the link, which fences the topic's clients.
func (c *cluster) follow(ctx context.Context, peer, topic string, nextID uint64, lastErasure int64) error {
	refusal, err := c.change(ctx, entry.MirrorChange{
		Op: entry.Follow, Peer: peer, Patterns: entry.Patterns{topic}, NextID: nextID, Restore: entry.RestoreChange{LastErasure: lastErasure},
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w\nThe restore may have begun. Repeat the command, or end it with -abort", cli.Explain(err))
	case refusal == machine.Stale.String():
		return errNewErasure
	case refusal != "":
		return fmt.Errorf("nothing was changed: the cluster refuses to restore topic %q: %s", topic, refusal)
	}
	return nil
}

// clear deletes the present topic with that id.
func (c *cluster) clear(ctx context.Context, peer, topic string, id uint64) error {
	refusal, err := c.change(ctx, entry.MirrorChange{Op: entry.Clear, Peer: peer, Patterns: entry.Patterns{topic}, Restore: entry.RestoreChange{TopicID: id}})
	switch {
	case err != nil || refusal == "":
		return err
	case refusal == machine.NotFollowing.String():
		return errAborted
	}
	return fmt.Errorf("the cluster refuses: %s", refusal)
}

func (c *cluster) abort(ctx context.Context, peer, topic string) error {
	return c.end(ctx, entry.MirrorChange{Op: entry.Abort, Peer: peer, Patterns: entry.Patterns{topic}})
}

// end promotes or aborts.
func (c *cluster) end(ctx context.Context, change entry.MirrorChange) error {
	refusal, err := c.change(ctx, change)
	switch {
	case err != nil || refusal == "":
		return err
	case refusal != machine.NotFollowing.String():
		return fmt.Errorf("the cluster refuses to end the restore: %s", refusal)
	case change.Op == entry.Promote:
		return errAborted
	}
	return fmt.Errorf("nothing was aborted: the restore of topic %q has just finished", change.Patterns[0])
}

// retention returns the limits for topics without their own.
func (c *cluster) retention(ctx context.Context) (limits *nodev1.Retention, err error) {
	err = c.call(ctx, func(ctx context.Context) error {
		stats, err := nodev1.NewNodeClient(c.leader.Conn()).Stats(ctx, new(nodev1.StatsRequest))
		limits = stats.GetRetention()
		return err
	})
	return limits, err
}
