package consume

import (
	"context"

	"github.com/logd-io/logd/internal/base/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// ResetGroup moves a Kafka group to a point, in a topic or a partition, or with "" in all its topics.
func ResetGroup(ctx context.Context, c *client.Client, group, topic string, to syntax.Start, isDryRun bool) (*logv1.ResetGroupResponse, error) {
	return c.ResetGroup(ctx, group, client.GroupReset{Topic: topic, To: bound(to), DryRun: isDryRun})
}
