package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) listGroups(context.Context, *kmsg.ListGroupsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
