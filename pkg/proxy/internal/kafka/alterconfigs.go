package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) alterConfigs(context.Context, *kmsg.AlterConfigsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
