package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) saslHandshake(context.Context, *kmsg.SASLHandshakeRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
