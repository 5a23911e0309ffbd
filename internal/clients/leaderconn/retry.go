package leaderconn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/tunnel"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Do runs try, whose calls need not be idempotent, and repeats it while the cluster refuses it for lack of a leader. All attempts
// together take at most the timeout. A limit is reported at once, since a person waits for the result.
func (c *Client) Do(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	return c.Retry(ctx, func(err error) bool { return apierr.CanRetry(err) && apierr.ReasonOf(err) != apierr.ReasonOverloaded }, try)
}

// Retry repeats try while canRetry accepts its error. It gives up when ctx ends, or once try has failed for the timeout and each
// known server has had a turn: a few silent servers can use up the timeout. try limits its own duration.
//
// try makes its calls with c. If it learns from a response that the server does not lead, it returns an apierr.NotLeader.
func (c *Client) Retry(ctx context.Context, canRetry func(error) bool, try func(context.Context) error) error {
	backoff := wait.Backoff{Min: 10 * time.Millisecond, Max: 250 * time.Millisecond}
	var (
		failingSince time.Time
		previous     error
		turns        int
		wasRedirect  bool
	)
	for {
		l := c.link()
		err := try(ctx)
		if err == nil || !canRetry(err) {
			return withPrevious(err, previous)
		}
		c.leave(l, err)
		previous = err
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		// One redirect at a time is free. Two nodes that name each other would otherwise cause a loop without a pause.
		_, isNamed := hintOf(err)
		wasRedirect = isNamed && !wasRedirect
		if wasRedirect {
			continue
		}
		turns++
		if time.Since(failingSince) >= c.cfg.Timeout && turns >= c.serverCount() {
			return err
		}
		if info, _ := apierr.From(err); wait.Sleep(ctx, max(backoff.Next(), info.RetryAfter())) != nil {
			return err
		}
	}
}

func (c *Client) serverCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.servers)
}

// withPrevious adds the error of the attempt before to a timeout, which explains little by itself. The result is still a
// timeout: the last attempt may have taken effect, so a refusal must not stand for it.
func withPrevious(err, previous error) error {
	if previous == nil || !isTimeout(err) {
		return err
	}
	return fmt.Errorf("%w; the attempt before ended with: %s", err, status.Convert(previous).Message())
}

// Find makes sure that the next call goes to the leader or a proxy, and waits for an election as Do does. It suits a stream of
// writes, which cannot be repeated.
func (c *Client) Find(ctx context.Context) error {
	return c.Do(ctx, func(ctx context.Context) error {
		id, servers, err := tunnel.Identify(ctx, c.Client)
		i := slices.IndexFunc(servers, (*logv1.Server).GetIsLeader)
		switch {
		case err != nil && (!apierr.Answered(err) || apierr.ReasonOf(err) == apierr.ReasonNotLeader):
			return err
		case id == "": // a proxy, or a refusal that the write explains better
			return nil
		case i < 0:
			return fmt.Errorf("%s: %w", id, apierr.NotLeader{})
		case servers[i].GetId() != id:
			return apierr.NotLeader{Leader: servers[i].GetId(), Address: servers[i].GetRpcAddr()}
		}
		return nil
	})
}

// UnreachableError says that a call was not sent, because there is no connection to the node that was named as the leader. Its
// reason is NOT_LEADER, so any call may be repeated: followers keep naming a dead leader until the next election.
type UnreachableError struct {
	leader apierr.NotLeader
	cause  error
}

func (e *UnreachableError) Error() string {
	cause, _ := tunnel.Explain(status.Convert(e.cause).Message())
	return fmt.Sprintf("this machine cannot connect to the leader %s: %s", e.leader.Leader, cause)
}

// GRPCStatus returns e as a gRPC status. It names no leader, so that nobody follows it there again.
func (e *UnreachableError) GRPCStatus() *status.Status {
	st := apierr.NotLeader{Term: e.leader.Term}.GRPCStatus().Proto()
	st.Message = e.Error()
	return status.FromProto(st)
}

// hintOf returns the leader that err names.
func hintOf(err error) (_ apierr.NotLeader, isNamed bool) {
	info, _ := apierr.From(err)
	hint, _ := errors.AsType[apierr.NotLeader](info.Err())
	return hint, hint.Address != ""
}

// isSilence reports whether a server has not responded.
func isSilence(err error) bool { return apierr.Unreached(err) || isTimeout(err) }

func isTimeout(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || status.Code(err) == status.FromContextError(context.DeadlineExceeded).Code()
}
