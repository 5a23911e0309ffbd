package consume

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// topic is the topic that a client reads. The zero value is "default", which always exists and never
// changes its id.
type topic struct {
	name string
	id   uint64 // the id that it must have; 0: any
	// implied is true if the topic comes from the listener's configuration and not from the request. Such a client is
	// unaware of topics, and sees an empty log while the topic does not exist.
	implied bool
}

// listenerTopic returns the topic that log.v1.Log reads.
func (svc *Service) listenerTopic() topic {
	if svc.relay.Topic == record.DefaultTopic {
		return topic{}
	}
	return topic{name: svc.relay.Topic, implied: true}
}

// topicOfRead checks the request of a single read or of a stream, and returns its topic.
func topicOfRead(req *logv1.TopicConsumeRequest, stream bool) (topic, error) {
	if err := record.CheckCursorFields(req, stream); err != nil {
		return topic{}, recorderr.ToAPI(err)
	}
	return requestedTopic(req.GetTopic(), req.GetTopicId())
}

// requestedTopic returns the topic that a request of log.v1.Topics names.
func requestedTopic(name string, id uint64) (topic, error) {
	switch err := record.CheckTopic(name); {
	case err != nil:
		return topic{}, recorderr.ToAPI(err)
	case name != record.DefaultTopic:
		return topic{name: name, id: id}, nil
	case id != 0 && id != record.DefaultTopicID:
		return topic{}, apierr.TopicNotFound{Topic: name, Why: fmt.Sprintf("its id is %d, not %d", record.DefaultTopicID, id)}
	}
	return topic{}, nil
}

func (t topic) String() string { return cmp.Or(t.name, record.DefaultTopic) }

func (t topic) isNamed() bool { return t.name != "" }

// isEmptyLog returns whether the client sees an empty log in place of err.
func (t topic) isEmptyLog(err error) bool {
	return t.implied && apierr.ReasonOf(err) == apierr.ReasonTopicNotFound
}

// request returns the request for the batch at offset, to a node that has reached position.
func (t topic) request(offset record.Offset, position record.Position, wait time.Duration) *nodev1.FetchRequest {
	return &nodev1.FetchRequest{
		Topic: t.String(), TopicId: t.id, Offset: uint64(offset), MinPosition: uint64(position), WithHoles: true,
		MaxBytes: 1, WaitMs: uint32(wait.Milliseconds()),
	}
}

// resolveTopicID resolves the topic's name to its id, at the position of t's session or later, and stores the id in
// key. Without the id, a feed or a slow follower could serve t a deleted topic of the same name. resolveTopicID waits
// while no node responds, and while an implied topic does not exist.
func (svc *Service) resolveTopicID(ctx context.Context, t *tail, key *hubKey) error {
	retry, err := svc.lookUpTopicID(ctx, t, key)
	if !retry {
		return err
	}
	// Nodes do not announce new topics, so one of the waiting tails polls at the heartbeat interval.
	waiting := svc.fanout.enter(*key)
	defer svc.fanout.leave(waiting)
	select {
	case waiting.lookupLock <- struct{}{}:
		defer func() { <-waiting.lookupLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		retry, err = svc.lookUpTopicID(ctx, t, key)
		if !retry {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// lookUpTopicID is one attempt of resolveTopicID. It returns whether another should follow.
func (svc *Service) lookUpTopicID(ctx context.Context, t *tail, key *hubKey) (retry bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, svc.relay.HoldTimeout)
	defer cancel()
	found, _, err := svc.reader(key.topic, key.routing).offsets(relay.ForPrincipal(ctx, key.principal), t.startPosition, nil, 0)
	switch {
	case err == nil:
		key.topic = topic{name: key.topic.name, id: found.GetTopicId()}
		return false, nil
	case key.topic.isEmptyLog(err):
		// The missing topic counts as an empty log, in which a stream can wait only at offset 0.
		return t.cursor == 0, apierr.OutOfRange{Offset: uint64(t.cursor)}
	}
	return apierr.CanRetryIdempotent(err), err
}
