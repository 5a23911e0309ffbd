package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) joinGroup(context.Context, *kmsg.JoinGroupRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
