package consume

import (
	"cmp"
	"context"
	"errors"
	"math"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// DescribeTimeout bounds what a warning adds to a read, which works without a leader.
const DescribeTimeout = 2 * time.Second

// warnOfKeyOrder warns if a topic, whose partitions are read side by side, has keys. It leaves all errors to the read.
func warnOfKeyOrder(ctx context.Context, connect *cli.Connect, topic string, warnf func(string, ...any)) {
	ctx, cancel := context.WithTimeout(ctx, DescribeTimeout)
	defer cancel()
	_ = connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error {
		described, err := leader.Topic(topic).Describe(ctx)
		if hasKeys(described) {
			warnf("-follow and -exclusive keep no order between partitions. If a key is in several, an old value may be printed after " +
				"a newer one or a tombstone; to copy the topic's keys, leave out these flags")
		}
		return err
	})
}

func hasKeys(t *logv1.Topic) bool { return t.GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED }

// printInKeyOrder prints and commits records in the leader's order, for as long as their keys may be in several partitions.
// It serves clusters before format 5, which send no batch_end.
func (p *cursorPrinter) printInKeyOrder(ctx context.Context, leader *client.Client) (isFinished bool, _ error) {
	if p.Ownership.Exclusive { // only a stream can own a cursor
		return false, nil
	}
	p.cursor = leader.Topic(p.Consumer.Topic).WithTimes().Cursor(p.Consumer.Name)
	p.stopOffset = math.MaxUint64
	cause := p.printSingly(ctx)
	p.isBroken = errors.Is(cause, syscall.EPIPE)
	err := p.commitLast(context.WithoutCancel(ctx))
	if errors.Is(cause, errEnd) || p.isBroken || ctx.Err() != nil {
		return true, err
	}
	return false, cmp.Or(err, cause)
}

// printSingly returns nil once streams may read the rest, and errEnd if nothing more is to be printed.
func (p *cursorPrinter) printSingly(ctx context.Context) error {
	res, err := p.next(ctx, "", 0)
	if err != nil || !scan.IsInKeyOrder(res) {
		return err
	}
	described, err := p.describe(ctx)
	if err != nil {
		return err
	}
	// The lag ends a run that writers outpace.
	for n := uint64(0); p.Follow || n < described.GetLag(); n++ {
		if err := p.print(ctx, res); err != nil {
			return err
		}
		// The next call commits the line, so that must be delivered and durable.
		if err := p.out.drain(ctx, math.MaxInt64); err != nil {
			return err
		}
		if err := p.out.sync(); err != nil {
			return err
		}
		res, err = p.next(ctx, res.GetDone(), 0)
		if err != nil || !scan.IsInKeyOrder(res) {
			return err
		}
	}
	return errEnd
}

func (p *cursorPrinter) describe(ctx context.Context) (c *logv1.Cursor, _ error) {
	err := p.connect.RetryWhileNotLeader(ctx, func(ctx context.Context) (err error) {
		c, err = p.cursor.Describe(ctx)
		return err
	})
	return c, err
}

// next is Cursor.Next. Like a stream, it follows a rewind, and with Follow it outlasts an outage.
func (p *cursorPrinter) next(ctx context.Context, done string, patience time.Duration) (res *logv1.ConsumeResponse, _ error) {
	for {
		err := p.connect.RetryWhileNotLeader(ctx, func(ctx context.Context) (err error) {
			res, err = p.cursor.Next(ctx, done, patience)
			return err
		})
		switch reason := apierr.ReasonOf(err); {
		case err == nil:
			return res, nil
		case reason == apierr.ReasonCursorMoved:
			done = ""
			_, err = p.describe(ctx) // Next would create a deleted cursor again
		case p.Follow && (mayPass(err) || reason == apierr.ReasonNotLeader || cli.Code(err) == "DeadlineExceeded"):
			err = wait.Sleep(ctx, commitInterval)
		}
		if err != nil {
			return nil, err
		}
	}
}
