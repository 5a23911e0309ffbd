package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchState is what a connection keeps between its Fetch requests. The zero value is ready.
type fetchState struct{}

func (r *request) fetch(context.Context, *kmsg.FetchRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
