package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) syncGroup(context.Context, *kmsg.SyncGroupRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
