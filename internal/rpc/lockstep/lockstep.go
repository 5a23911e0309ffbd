// Package lockstep serves a gRPC stream whose requests are answered one after the other, like unary calls.
package lockstep

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
)

// Serve calls the function answer for each request on the stream. It returns nil when the client has closed its side,
// and otherwise the first error. When the context ends, Serve returns its cause, but never in the middle of an answer.
// It holds one request at a time.
//
// spawn has to run its argument in a new goroutine. That goroutine ends once the stream's handler has returned.
func Serve[Req any](stop context.Context, stream grpc.ServerStream, spawn func(func()), answer func(*Req) error) error {
	wanted := make(chan *Req, 1)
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
				err = answer(req)
			}
			if err != nil {
				return err
			}
		case <-stop.Done():
		}
	}
	return context.Cause(stop)
}
