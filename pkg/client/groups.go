package client

import (
	"context"

	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Groups returns the Kafka groups that read a topic, with their lag in it, sorted by name. An empty topic means all groups
// on which the caller has the permission consume.group.
func (c *Client) Groups(ctx context.Context, topic string) (all []*logv1.Group, _ error) {
	req := &logv1.ListGroupsRequest{Topic: topic}
	for {
		page, err := logv1.NewGroupsClient(c.conn).List(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetGroups()...)
		if !page.GetMore() || len(page.GetGroups()) == 0 {
			return all, nil
		}
		req.After = all[len(all)-1].GetName()
	}
}

// DescribeGroup returns the Kafka group with a name or an id, its members and all its partitions, or fails with
// GROUP_NOT_FOUND. Each 1,000 partitions take a call, so they may be of different moments.
func (c *Client) DescribeGroup(ctx context.Context, group string) (*logv1.DescribeGroupResponse, error) {
	req := &logv1.DescribeGroupRequest{Group: group}
	var all []*logv1.GroupPartition
	for {
		page, err := logv1.NewGroupsClient(c.conn).Describe(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetPartitions()...)
		if !page.GetMore() || len(page.GetPartitions()) == 0 {
			page.Partitions = all
			return page, nil
		}
		last := all[len(all)-1]
		req.After = record.PartitionName(last.GetTopic(), int(last.GetPartition()))
	}
}

// GroupReset says what [Client.ResetGroup] does. The zero value moves a group to the start of all its topics.
type GroupReset struct {
	// Topic is a topic, or a partition like "orders:1". With it, a missing group is created. Empty means all partitions of
	// the topics in which the group has committed.
	Topic string
	// To is where the group continues in each partition. As in Kafka, AtTime refers to the records' own timestamps here,
	// and an offset outside a partition means its nearest end.
	To Bound
	// DryRun returns the new offsets, but changes nothing.
	DryRun bool
}

// ResetGroup moves the committed offsets of the Kafka group with a name or an id, and returns the old and the new ones. It
// fails while the group has members. It needs the permissions consume.group on the group and consume.manage on the topics.
func (c *Client) ResetGroup(ctx context.Context, group string, r GroupReset) (*logv1.ResetGroupResponse, error) {
	return logv1.NewGroupsClient(c.conn).Reset(ctx, jobrange.GroupReset(group, r.Topic, r.To.at, r.DryRun))
}
