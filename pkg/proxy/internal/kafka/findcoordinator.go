package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) findCoordinator(context.Context, *kmsg.FindCoordinatorRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
