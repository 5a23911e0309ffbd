package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) deleteTopics(context.Context, *kmsg.DeleteTopicsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
