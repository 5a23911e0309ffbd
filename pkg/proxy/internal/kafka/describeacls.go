package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) describeACLs(context.Context, *kmsg.DescribeACLsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
