// Package lockstep serves a gRPC stream whose requests are handled one after the other, like unary calls.
package lockstep

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
)

// Serve calls the function respond for each request on the stream. It returns nil when the client has closed its side,
// and otherwise the first error. When the context ends, Serve returns its cause, but never in the middle of a response.
// It holds one request at a time.
//
// spawn has to run its argument in a new goroutine. That goroutine ends once the stream's handler has returned.
func Serve[Req any](stop context.Context, stream grpc.ServerStream, spawn func(func()), respond func(*Req) error) error {
	wanted := make(chan *Req, 1)
	// Without the buffer, the goroutine would block forever once Serve has returned.
	received := make(chan error, 1)
	defer close(wanted)
	spawn(func() { // only the end of the stream interrupts RecvMsg
		for req := range wanted {
			received <- stream.RecvMsg(req)
		}
	})
	for stop.Err() == nil {
		req := new(Req)
		wanted <- req
		select {
		case err := <-received:
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err == nil {
				err = respond(req)
			}
			if err != nil {
				return err
			}
		case <-stop.Done():
		}
	}
	return context.Cause(stop)
}
