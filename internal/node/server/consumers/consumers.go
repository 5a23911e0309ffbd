// Package consumers handles the RPCs of cursors and queues. Only the leader serves them, through package dispatch.
package consumers

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface {
	View() replica.View
	Consumers() *dispatch.Dispatcher
	call.StateReader
}

// Service serves cursors and queues.
type Service struct {
	NodeID   string
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	Errors   call.Errors
	Clock    func() time.Time
	// Retention returns the cluster's limits, or nil.
	Retention func() *nodev1.Retention
	// SendCursor streams the records from a cursor's offset on.
	SendCursor func(context.Context, *call.Sender, *dispatch.Hold, *logv1.TopicConsumeRequest) error
	// A connection closes AgeGrace after it has reached ConnectionAge, so a long poll must end before that.
	ConnectionAge, AgeGrace time.Duration
}

// target is the cursor or queue that a request names.
type target struct {
	record.Consumer // with the name of its topic's row, as in tokens
	askedTopic      string
}

func targetOf(asked record.Consumer) target {
	t := target{asked, asked.Topic}
	t.Topic, _ = record.ResolveTopic(asked.Topic)
	return t
}

// isBare reports whether the request names no partition, and so means all.
func (t target) isBare() bool { return record.BaseTopic(t.askedTopic) == t.askedTopic }

// permitConsumer is permitWhole for a call that works on one partition.
func (s *Service) permitConsumer(ctx context.Context, name target, actions ...authz.Action) (call.Caller, error) {
	by, err := s.permitWhole(ctx, name, actions...)
	if err != nil {
		return by, err
	}
	by, _ = by.ForPartition(name.askedTopic)
	return by, by.CheckPartition()
}

// permitWhole checks the caller's permission on a cursor or a queue (see call.Caller.PermitConsumer). A node that knows
// another leader refuses the call here, before it has sent headers or written an audit line.
func (s *Service) permitWhole(ctx context.Context, name target, actions ...authz.Action) (call.Caller, error) {
	by, err := call.CallerOf(ctx).PermitConsumer(record.Consumer{Topic: name.askedTopic, Name: name.Name, Queue: name.Queue}, actions...)
	if err != nil {
		return by, err
	}
	if v := s.Replica.View(); v.LeaderID != "" && v.LeaderID != s.NodeID {
		return by, &replica.NotLeaderError{LeaderID: v.LeaderID, Term: v.Term}
	}
	return by, nil
}

// dispatchCaller converts c to a dispatch.Caller, for a call that may create the named cursor or queue.
func dispatchCaller(c call.Caller, name target) dispatch.Caller {
	return dispatch.Caller{
		Principal: c.Principal, Creator: c.Creator(record.Part{Topic: name.Topic}),
		IsReader: name.Queue && !c.Grant.Can(name.Topic, authz.Produce, authz.Manage, authz.Admin),
	}
}

// consumerState is a cursor or a queue with its current activity and lag.
type consumerState struct {
	*machine.Consumer
	dispatch.Activity
	lag        catalog.Lag
	shownTopic string
	partitions []consumerState // set in a sum, whose Consumer is that of the first
}

// stateOf returns c with its current activity and lag. If it returns an error, the lag or the age of the lag is 0.
func (s *Service) stateOf(c *machine.Consumer, shownTopic string, now time.Time) (consumerState, error) {
	lagOf := s.Catalog.Consumers.Lag
	if record.BaseTopic(shownTopic) == shownTopic {
		lagOf = s.Catalog.Consumers.WholeLag
	}
	lag, err := lagOf(c, now)
	return consumerState{c, s.Replica.Consumers().Activity(c), lag, shownTopic, nil}, err
}

// sumOf returns the state of a consumer in several partitions. The errors are those of stateOf.
func (s *Service) sumOf(all []*machine.Consumer, topic string) (consumerState, error) {
	return s.sumAt(all, topic, s.Clock())
}

// sumAt is sumOf with the ages at a given time.
func (s *Service) sumAt(all []*machine.Consumer, topic string, now time.Time) (sum consumerState, failure error) {
	sum = consumerState{Consumer: all[0], shownTopic: topic}
	name := record.Consumer{Topic: topic, Name: sum.Name, Queue: sum.Queue}
	for _, c := range slices.Concat(all, s.Catalog.Consumers.Uncommitted(name, all)) {
		state, err := s.stateOf(c, topic, now)
		if state.lag.Records == 0 { // retention may just have removed the record that gives the age
			failure = cmp.Or(failure, err)
		}
		sum.partitions = append(sum.partitions, state)
		sum.Owned = sum.Owned || state.Owned
		sum.Standbys += state.Standbys
		sum.InFlight += state.InFlight
		sum.Waiting += state.Waiting
		sum.lag.Add(state.lag)
	}
	return sum, failure
}

// changeConsumer commits a change, and returns the consumer unless the change deletes it. details are pairs for
// the audit line.
func (s *Service) changeConsumer(ctx context.Context, name target, change dispatch.Change, details ...any) (state consumerState, _ error) {
	by, err := s.permitWhole(ctx, name)
	if err != nil {
		return state, err
	}
	if change.Offset != nil {
		details = append(details, "offset", uint64(*change.Offset))
	}
	if change.Time != nil {
		details = append(details, "append_time", *change.Time)
	}
	by.AuditConsumer(name.Consumer, details...)
	if name.isBare() {
		all, err := s.Replica.Consumers().ChangeAll(ctx, dispatchCaller(by, name), name.Consumer, change)
		if len(all) > 0 {
			state, _ = s.sumOf(all, name.askedTopic) // the change has taken effect, with or without the lag
		}
		if s.Catalog.Partitions(name.Topic) <= 1 {
			state.partitions = nil
		}
		return state, err
	}
	c, err := s.Replica.Consumers().Change(ctx, dispatchCaller(by, name), name.Consumer, change)
	if err == nil && c != nil {
		state, _ = s.stateOf(c, name.askedTopic, s.Clock()) // the change has taken effect, with or without the lag
	}
	return state, err
}

// listConsumers lists one page of either the queues or the cursors that the caller may see, and passes each to the
// callback. It reports whether another page follows.
func (s *Service) listConsumers(ctx context.Context, req *logv1.ListConsumersRequest, queues bool, add func(consumerState)) (more bool, _ error) {
	by := call.CallerOf(ctx)
	name := req.GetName()
	if err := s.checkListRequest(ctx, by, req); err != nil {
		return false, err
	}
	whole := targetOf(record.Consumer{Topic: req.GetTopic(), Name: name, Queue: queues})
	// Clients describe a consumer by the first result, which must not be that of only one partition (KF10).
	describesOne := name != "" && s.Catalog.Partitions(whole.Topic) > 1
	if whole.isBare() && (req.GetSumPartitions() || describesOne) {
		return s.listWhole(ctx, req, queues, add)
	}
	shownName := s.Catalog.ShownName
	if topic := req.GetTopic(); record.BaseTopic(topic) != topic {
		shownName = func(string) string { return topic }
	}
	remaining := min(cmp.Or(req.GetLimit(), call.MaxListed), call.MaxListed)
	search := record.SearchNames(req.GetContains())
	canSee := by.Grant.Visible()
	now := s.Clock() // once for the page, since clients sort its rows by age
	var row, shown string
	for c := range s.candidates(req, queues) {
		if err := ctx.Err(); err != nil { // with a large access policy, checking each name may be slow
			return false, err
		}
		if c.Topic != row {
			row = c.Topic
			shown = shownName(row)
		}
		hasOtherName := name != "" && c.Name != name
		if hasOtherName || !search.Matches(shown, c.Name) || !canSee(c.Topic) {
			continue
		}
		if remaining == 0 {
			return true, nil
		}
		switch state, err := s.stateOf(c, shown, now); {
		case err == nil, state.lag.Records > 0: // retention may just have removed the record that gives the age
			add(state)
			remaining--
		case !errors.Is(err, catalog.ErrNotFound):
			return false, err
		}
	}
	return false, nil
}

// candidates yields the queues or cursors of a list's topic, or of all topics, from the start of its page on. They are in the
// order of their rows.
func (s *Service) candidates(req *logv1.ListConsumersRequest, queues bool) iter.Seq[*machine.Consumer] {
	row, namesPartition := record.ResolveTopic(req.GetTopic())
	afterRow, _ := record.ResolveTopic(req.GetAfterTopic())
	pageStart := record.Consumer{Topic: cmp.Or(afterRow, row), Name: req.GetAfterName() + "\x00", Queue: queues}
	from := func(row, name string) iter.Seq[*machine.Consumer] {
		if first := (record.Consumer{Topic: row, Name: name, Queue: queues}); first.CompareListed(pageStart) > 0 {
			return s.Catalog.Consumers.From(first)
		}
		return s.Catalog.Consumers.From(pageStart)
	}
	if row == "" {
		return from("", "")
	}
	return func(yield func(*machine.Consumer) bool) {
		for c := range from(row, req.GetName()) {
			if c.Topic != row || req.GetName() != "" && c.Name != req.GetName() {
				break
			}
			if !yield(c) {
				return
			}
		}
		if namesPartition || s.Catalog.Partitions(row) <= 1 {
			return
		}
		stem, _, _ := strings.Cut(record.PartitionName(row, 0), ":")
		for c := range from(stem+":", "") {
			if !strings.HasPrefix(c.Topic, stem+":") || record.BaseTopic(c.Topic) == row && !yield(c) {
				return
			}
		}
	}
}

// checkListRequest returns nil if this node leads and, if the request has a topic, the caller may see that topic and it
// exists.
func (s *Service) checkListRequest(ctx context.Context, by call.Caller, req *logv1.ListConsumersRequest) error {
	topic := req.GetTopic()
	if topic == "" {
		return s.Progress.ConfirmLeader(ctx)
	}
	// Check the permission before the lookup, so that the error does not reveal whether the topic exists.
	if _, err := by.Permit(topic); err != nil {
		return err
	}
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return err
	}
	row, _ := record.ResolveTopic(topic)
	_, err := s.Catalog.Find(row)
	if errors.Is(err, catalog.ErrNotFound) {
		return apierr.TopicNotFound{Topic: topic}
	}
	return err
}

// responseOverhead is the usual size of the fields around a record in a response, without the names in its token.
const responseOverhead = 64

// A wait ends early, so that its empty response arrives in time. The margin is a tenth of the time that the
// call has left, within these bounds.
const (
	minResponseMargin = 20 * time.Millisecond
	maxResponseMargin = time.Second
)

// pollResult is the response of a call that reads from a cursor or a queue.
type pollResult struct {
	response []byte
	read     int // bytes of its records
	position record.Position
}

// longPoll runs the callback as a unary read that may wait for waitMs, under the caller's read rate limit. The
// callback's context ends when the server stops or the caller loses its permission.
func (s *Service) longPoll(ctx context.Context, by call.Caller, waitMs uint32, read func(context.Context, time.Duration) (pollResult, error)) (*call.Frame, error) {
	if err := by.Rates.CheckRead(by.Principal); err != nil {
		return nil, err
	}
	wait := call.Millis(waitMs)
	if wait > 0 && wait <= dispatch.MaxWait { // the callback refuses a longer wait
		wait = min(wait, s.longestWait(ctx, by))
		watched, cancel := context.WithCancelCause(ctx)
		defer cancel(call.ErrEnded)
		s.Streams.Watch(watched, by, cancel)
		ctx = watched
	}
	p, err := read(ctx, wait)
	if err == nil {
		// A record can arrive between a revocation and the moment at which Watch cancels the call.
		err = by.Recheck()
	}
	if err != nil {
		return nil, err
	}
	by.Rates.ChargeRead(by.Principal, p.read)
	s.Progress.SetTrailer(ctx, p.position)
	return call.Response(p.response), nil
}

// longestWait returns how long a call can wait and still respond before its deadline, and before gRPC closes the
// connection for exceeding ConnectionAge. gRPC closes it after a grace period (AgeGrace). That period begins after
// nine tenths of ConnectionAge at the earliest, and cannot have begun while the connection still delivers new calls.
func (s *Service) longestWait(ctx context.Context, by call.Caller) time.Duration {
	left := max(0, s.ConnectionAge/10*9-time.Since(by.Connected)) + s.AgeGrace
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	return max(0, left-min(max(left/10, minResponseMargin), maxResponseMargin))
}
