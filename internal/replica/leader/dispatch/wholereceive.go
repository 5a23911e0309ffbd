package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// ReceiveAny is Receive for a bare topic. It serves the partitions in turn, one in each response, also those that the topic gets
// during the wait.
func (d *Dispatcher) ReceiveAny(ctx context.Context, caller Caller, name record.Consumer, ask ReceiveRequest) ([]Delivery, record.Position, error) {
	if err := ask.check("max_records"); err != nil {
		return nil, 0, err
	}
	deadline := time.Now().Add(ask.Wait)
	if d.topics.Partitions(name.Topic) <= 1 {
		got, position, err := d.receiveUntilGrown(ctx, caller, name, ask)
		if _, hasGrown := errors.AsType[*catalog.PartitionedError](err); !hasGrown {
			return got, position, err
		}
	}
	t := d.current.Load()
	first, _ := d.topics.Consumers.Find(name)
	canCommit := t != nil && first.Consumer != nil // a committed lease confirms the leader
	if !canCommit {
		var err error
		t, err = d.confirmLeadership(ctx, name)
		if err != nil {
			return nil, 0, err
		}
		views, err := t.ensureAll(ctx, caller, name)
		if err != nil {
			return nil, 0, err
		}
		first = views[0]
	}
	rc := t.newWholeReceiver(caller, name, first.Consumer.Epoch, &ask)
	rc.isConfirmed = !canCommit
	got, position, err := rc.receive(ctx, deadline)
	if errors.Is(err, errNoRecords) {
		return nil, first.Topic.Position, nil
	}
	return got, position, err
}

// receiveUntilGrown is Receive, but ends with a *catalog.PartitionedError if other partitions may have the jobs that it lacks.
func (d *Dispatcher) receiveUntilGrown(ctx context.Context, caller Caller, name record.Consumer, ask ReceiveRequest) ([]Delivery, record.Position, error) {
	if ask.Wait > 0 {
		var release context.CancelFunc
		ctx, release = d.topics.WhileUnpartitioned(ctx, name.Topic)
		defer release()
	}
	got, position, err := d.Receive(ctx, caller, name, ask)
	// Receive has confirmed the leader, so only now is the count certain (KF10).
	if len(got) == 0 && (err == nil || ctx.Err() != nil) && d.topics.Partitions(name.Topic) > 1 {
		return nil, 0, &catalog.PartitionedError{Topic: name.Topic}
	}
	return got, position, err
}

func (t *term) newWholeReceiver(caller Caller, name record.Consumer, epoch uint64, ask *ReceiveRequest) *receiver {
	rc := t.newReceiver(caller, name, epoch, ask)
	t.mu.Lock()
	defer t.mu.Unlock()
	rc.whole = t.wholeQueues.get(name, t.topics)
	rc.q = &rc.whole.lobby
	return rc
}

// addMissingQueues gives the queue to the partitions that lack it. It never brings back a queue that was deleted during the call.
func (rc *receiver) addMissingQueues(ctx context.Context) error {
	if _, err := rc.t.confirmLeadership(ctx, rc.name); err != nil {
		return err
	}
	_, err := rc.t.addMissing(ctx, rc.caller, rc.name, false)
	return err
}
