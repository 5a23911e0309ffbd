package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) incrementalAlterConfigs(context.Context, *kmsg.IncrementalAlterConfigsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
