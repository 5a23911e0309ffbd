package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) describeConfigs(context.Context, *kmsg.DescribeConfigsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
