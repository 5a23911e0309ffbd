package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) deleteGroups(context.Context, *kmsg.DeleteGroupsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
