package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) initProducerID(context.Context, *kmsg.InitProducerIDRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
