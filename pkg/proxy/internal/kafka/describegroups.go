package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) describeGroups(context.Context, *kmsg.DescribeGroupsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
