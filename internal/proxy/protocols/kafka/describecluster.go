package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/wait"
)

func (r *request) describeCluster(ctx context.Context, _ *kmsg.DescribeClusterRequest) (response, error) {
	cluster, err := r.awaitClusterID(ctx)
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.ClusterID = cluster
	resp.ControllerID = brokerID
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{{NodeID: brokerID, Host: r.conn.brokerHost(), Port: r.conn.port}}
	return resp, nil
}

// awaitClusterID returns the cluster's uuid. A proxy that has just started waits for it, up to the hold timeout.
func (r *request) awaitClusterID(ctx context.Context) (string, error) {
	ctx, cancel := r.Relay.Bounded(ctx)
	defer cancel()
	for {
		table := r.Relay.Tables.Load()
		if table.ClusterID != "" {
			return table.ClusterID, nil
		}
		if err := wait.For(ctx, table.Superseded()); err != nil {
			return "", fmt.Errorf("wait for the first response of a node: %w", err)
		}
	}
}
