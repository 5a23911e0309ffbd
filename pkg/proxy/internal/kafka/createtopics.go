package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) createTopics(context.Context, *kmsg.CreateTopicsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
