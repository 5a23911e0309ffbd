package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

// RefusedByTLS reports whether a call failed because one side rejects the other's certificate, or does
// not speak TLS. Another attempt would fail the same way.
func RefusedByTLS(err error) bool {
	message := status.Convert(err).Message()
	return strings.Contains(message, "tls: ") || strings.Contains(message, "x509: ")
}

// isBroken reports whether err is a failure of the connection after which another attempt may succeed.
func isBroken(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) || apierr.Unreached(err) && !RefusedByTLS(err)
}

// isTransient reports whether err may go away on retry.
func isTransient(err error) bool {
	switch apierr.ReasonOf(err) {
	case apierr.ReasonDraining, apierr.ReasonNotRead, apierr.ReasonBehind, apierr.ReasonNotLeader, apierr.ReasonOverloaded:
		return true
	}
	return isBroken(err)
}

// Follow is like Consume, but resumes with the next record after its server stops, restarts or cannot be
// reached. It returns when fn fails, ctx ends or the server refuses the call. It also returns when
// another cluster has replaced the one that it reads, since the same offset is another record there.
func (c *Client) Follow(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return c.Log().Follow(ctx, from, fn)
}

// Follow is [Client.Follow] for the topic. It ends with TOPIC_NOT_FOUND when the topic is deleted,
// also if a new topic has taken the name while the server was away.
func (t *Topic) Follow(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	readCtx := ctx // carries the position, which names the cluster, once that is known
	pinCluster := func(position string) {
		if position != "" {
			// A proxy that serves another cluster after its restart refuses this position.
			readCtx = metadata.AppendToOutgoingContext(ctx, record.MetadataPosition, position)
		}
	}
	backoff := newBackoff()
	for {
		var fnErr error // the error of fn
		pinned, err := t.Pin(ctx)
		if err == nil {
			t = pinned
			err = t.consume(readCtx, from, pinCluster, func(r *logv1.Record) error {
				from = r.GetOffset() + 1
				backoff.Reset()
				fnErr = fn(r)
				return fnErr
			})
		}
		var invalid apierr.Invalid
		info, _ := apierr.From(err)
		switch {
		case fnErr != nil:
			return fnErr
		case errors.As(info.Err(), &invalid) && invalid.Field == record.MetadataPosition:
			return fmt.Errorf("the followed log no longer exists: %s", invalid.Why)
		case !isTransient(err):
			return err
		case pauseAfter(ctx, err, backoff.Next()) != nil:
			return ctx.Err()
		}
	}
}
