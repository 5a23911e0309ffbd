package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) leaveGroup(context.Context, *kmsg.LeaveGroupRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
