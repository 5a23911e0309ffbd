package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) heartbeat(context.Context, *kmsg.HeartbeatRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
