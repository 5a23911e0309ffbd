package kafka

import (
	"context"
	"errors"
)

// produceState is what a connection keeps for its Produce requests. The zero value is ready.
type produceState struct{}

// close is called once the last request of the connection has finished.
func (*produceState) close() {}

func (r *request) produce(context.Context) (finish, error) { return nil, errors.ErrUnsupported }
