package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) describeCluster(context.Context, *kmsg.DescribeClusterRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
