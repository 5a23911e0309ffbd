package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// RunningNodes returns the nodes whose processes run.
func (c *Cluster) RunningNodes() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.IsRunning() })
}

// Stats returns the state of a node.
func (c *Cluster) Stats(ctx context.Context, n *Node) (*nodev1.StatsResponse, error) {
	conn, err := c.Dial("admin", n)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return nodev1.NewNodeClient(conn).Stats(ctx, &nodev1.StatsRequest{})
}

// ReadNode reads [0, next) directly from one node. It waits for records that the node does not
// have yet.
func (c *Cluster) ReadNode(ctx context.Context, n *Node, next uint64) ([]*logv1.Record, error) {
	return c.ReadTopic(ctx, n, "", next)
}

// ReadTopic is ReadNode for a topic, which is named as for InTopic.
func (c *Cluster) ReadTopic(ctx context.Context, n *Node, topic string, next uint64) ([]*logv1.Record, error) {
	conn, err := c.Dial("client", n)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return ReadTo(ctx, InTopic(conn, topic), 0, next)
}

// CheckNodes is CompareNodes that also compares each log with the acknowledgements. It returns the worst figures.
func (c *Cluster) CheckNodes(ctx context.Context, nodes []*Node, topic string, next uint64, acked map[uint64]uint64) (worst Verdict, err error) {
	err = c.CompareNodes(ctx, nodes, topic, next, func(recs []*logv1.Record) error {
		v, err := Check(recs, acked)
		worst = Verdict{InLog: v.InLog, Lost: max(worst.Lost, v.Lost), Duplicates: max(worst.Duplicates, v.Duplicates)}
		return err
	})
	return worst, err
}

// CompareNodes reads [0, next) of a topic from each of the nodes, and returns an error for each log that differs from
// the first. It passes each log to check, unless check is nil. It stops when a read or a check fails.
func (c *Cluster) CompareNodes(ctx context.Context, nodes []*Node, topic string, next uint64, check func([]*logv1.Record) error) error {
	var first []*logv1.Record
	var diffs error
	for i, n := range nodes {
		recs, err := c.ReadTopic(ctx, n, topic, next)
		if err == nil && check != nil {
			err = check(recs)
		}
		if err != nil {
			return errors.Join(diffs, fmt.Errorf("read %s: %w", n.Name, err))
		}
		if i == 0 {
			first = recs
		} else if err := CompareLogs(first, recs); err != nil {
			diffs = errors.Join(diffs, fmt.Errorf("%s and %s differ: %w", nodes[0].Name, n.Name, err))
		}
	}
	return diffs
}

// CompareLogs compares two logs record by record.
func CompareLogs(a, b []*logv1.Record) error {
	for i := range min(len(a), len(b)) {
		if proto.Equal(a[i], b[i]) {
			continue
		}
		if bytes.Equal(a[i].GetValue(), b[i].GetValue()) {
			return fmt.Errorf("the records at offset %d have the same value but differ in other fields: %v and %v", i, a[i], b[i])
		}
		return fmt.Errorf("the values at offset %d differ: %.40q and %.40q", i, a[i].GetValue(), b[i].GetValue())
	}
	if len(a) != len(b) {
		return fmt.Errorf("one log has %d records, the other %d", len(a), len(b))
	}
	return nil
}
