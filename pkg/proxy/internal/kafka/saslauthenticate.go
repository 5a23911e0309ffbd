package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) saslAuthenticate(context.Context, *kmsg.SASLAuthenticateRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
