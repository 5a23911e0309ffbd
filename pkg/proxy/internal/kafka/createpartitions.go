package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) createPartitions(context.Context, *kmsg.CreatePartitionsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
