// Package lockstep serves a gRPC stream whose requests are answered one after the other, like unary calls.
package lockstep

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
)

// Serve passes each request of stream to answer. It returns nil when the client has closed its side, and otherwise
// the first error. When stop ends, it returns the cause, but never in the middle of an answer.
//
// spawn has to start a goroutine, which ends when the stream's handler has returned.
func Serve[Req any](stop context.Context, stream grpc.ServerStream, spawn func(func()), answer func(*Req) error) error {
	requests, ended := make(chan *Req), make(chan error, 1)
	spawn(func() { // only the end of the stream interrupts RecvMsg
		for {
			req := new(Req)
			if err := stream.RecvMsg(req); err != nil {
				ended <- err
				return
			}
			select {
			case requests <- req:
			case <-stream.Context().Done():
				ended <- stream.Context().Err()
				return
			}
		}
	})
	for stop.Err() == nil {
		select {
		case req := <-requests:
			if err := answer(req); err != nil {
				return err
			}
		case err := <-ended:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-stop.Done():
		}
	}
	return context.Cause(stop)
}
