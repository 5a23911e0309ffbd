package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) describeLogDirs(context.Context, *kmsg.DescribeLogDirsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
