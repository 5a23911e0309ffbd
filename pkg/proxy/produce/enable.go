package produce

import (
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
)

// extraEnableTimeout is added to AckTimeout while the leader enables topics. The sum has to exceed the 4 seconds that
// the leader waits for a node that is down, because only the leader's answer names that node.
const extraEnableTimeout = 2 * time.Second

// enableTopics asks the leader to enable topics before s carries parts, unless the proxy knows that they are enabled.
// It asks on behalf of the oldest op, and after a refusal on behalf of the next one. If it returns an error, s ends,
// and the ops are held as after any other failure to open a stream.
func (s *appendStream) enableTopics() error {
	a := s.a
	for a.kind == inParts && !a.svc.hasTopics.Load() {
		topics, frozen := a.oldestTopics()
		if topics == nil {
			return errIdle
		}
		_, err := nodev1.NewNodeClient(s.up.Conn()).EnableTopics(s.ctx, &nodev1.EnableTopicsRequest{Topics: topics})
		if err == nil {
			a.svc.hasTopics.Store(true)
			break
		}
		info, _ := apierr.From(err)
		switch {
		case !isFinal(info):
			return err
		case frozen:
			return nil // only the answer to the batch shows whether it was appended
		case info.Code == codes.Unimplemented:
			a.refuseWaiting(nil, relay.NoTopics(s.up.ID()), s.up.ID())
		case info.Reason == apierr.ReasonFailed:
			a.refuseWaiting(nil, info.Err(), s.up.ID())
		default:
			a.refuseWaiting(topics, info.Err(), s.up.ID())
		}
	}
	return nil
}

// isFinal returns whether an error of EnableTopics is the answer for the client. After other
// errors the proxy asks again.
func isFinal(info apierr.Info) bool {
	switch info.Reason {
	case apierr.ReasonFailed, apierr.ReasonInvalid, apierr.ReasonTopicNotFound, apierr.ReasonTopicLimit:
		return true
	}
	return info.Code == codes.Unimplemented || info.Code == codes.PermissionDenied || info.Code == codes.Unauthenticated
}

// recheckTopicsAfter makes the next stream enable topics again if err, which ended a stream, may mean that the cluster
// lacks them. A cluster loses them when it is rebuilt from a node that was behind.
func (a *appender) recheckTopicsAfter(err error) {
	if reason := apierr.ReasonOf(err); a.kind == inParts && (reason == apierr.ReasonNotSent || reason == apierr.ReasonInvalid) {
		a.svc.hasTopics.Store(false)
	}
}

// oldestTopics returns the topics of the oldest op, or nil if there is none, and whether that op is
// in a batch already.
func (a *appender) oldestTopics() (topics []string, frozen bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.inflight) > 0 {
		return []string{a.inflight[0].parts[0].Topic}, true
	}
	var oldest *op
	for _, c := range a.queue.heap {
		if o := c.waiting.head; oldest == nil || o.queuedAt < oldest.queuedAt {
			oldest = o
		}
	}
	if oldest == nil {
		return nil, false
	}
	return oldest.topics(), false
}

// refuseWaiting ends waiting ops with err, which is the answer of the given node. If topics is nil, it ends all of
// them. Otherwise it ends the ops at the head of each client's queue that write exactly these topics. The answer counts
// as progress of the leader.
func (a *appender) refuseWaiting(topics []string, err error, servedBy string) {
	res := results{servedBy: servedBy}
	a.mu.Lock()
	for _, c := range slices.Clone(a.queue.heap) {
		for o := c.waiting.head; o != nil && (topics == nil || c.closed || slices.Equal(topics, o.topics())); o = c.waiting.head {
			a.queue.remove(o)
			res.add(o, 0, false, err)
		}
	}
	a.noteProgress()
	a.mu.Unlock()
	res.deliver(a.svc)
}
