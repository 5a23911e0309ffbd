package consume

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/batched"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// relayRange serves a request with all_partitions.
func (t *tail) relayRange(ctx context.Context, svc *Service, key hubKey, all *logv1.TopicRange) error {
	// A node that lags would place the topic's end before records that the client has seen. A session that is new to this
	// proxy may have seen anything, so it asks the leader, as GetOffsets does.
	dependsOnEnd := all.GetFrom() != nil || all.GetUntil() != nil || all.GetNewestFirst()
	if dependsOnEnd && all.GetBookmark() == "" {
		bounded, cancel := svc.relay.Bounded(ctx)
		_, position, _, err := svc.readPosition(bounded, key.topic, key.principal, false)
		cancel()
		if err != nil {
			return t.clientError(ctx, err)
		}
		t.startPosition = max(t.startPosition, position)
	}
	return t.relayWhole(ctx, svc, key, all)
}

// relayWhole delivers the records of all partitions: those of a range, or for a naive client those that follow the tail's
// offset in partition 0. The nodes order and encode them. Such streams share no feed, since each has a place in every partition.
func (t *tail) relayWhole(ctx context.Context, svc *Service, key hubKey, all *logv1.TopicRange) error {
	request := &logv1.TopicConsumeRequest{
		Topic: key.topic.String(), Offset: uint64(t.cursor), CleanOffset: t.clean.Lowest(),
		WithTimes: key.withTimes, WithBatches: key.withBatches, WithLargeBatches: t.pace != nil, WithCompressed: key.withCompressed,
		WithStamps: key.withStamps, AllPartitions: all,
	}
	defer svc.fanout.leave(svc.fanout.enter(key)) // for the count of tails
	account := svc.relay.Account(key.principal)
	idle := account.Reserve(membudget.Calls)
	defer idle.Release()
	if t.started { // a running stream is not refused
		idle.Set(idleFeedBytes)
	} else if err := idle.Require(idleFeedBytes); err != nil {
		return err
	}
	f := &wholeFetch{
		reader: svc.reader(key.topic, key.routing), account: account, request: request, page: t.page,
		minPosition: max(t.startPosition, t.seenPosition), parts: make(chan wholePart), isTailReady: make(chan struct{}),
	}
	if t.pace != nil {
		f.pace = new(burst.Pace)
	}
	if own := t.ownership; own != nil {
		request.Cursor, request.Offset, request.CleanOffset = own.name.Name, 0, nil
		f.bookmark = own.bookmark
		f.minIndex = own.start.GetIndex()
	}
	fetchCtx, stop := context.WithCancel(relay.ForPrincipal(ctx, key.principal))
	defer stop()
	if !svc.relay.Go(func() { f.run(fetchCtx) }) {
		return relay.ErrStopping
	}
	for {
		if _, err := svc.relay.Rates.WaitRead(ctx, key.principal, 0); err != nil {
			return clientError(ctx, context.Cause(ctx))
		}
		part, ok := f.nextPart()
		switch {
		case !ok && ctx.Err() != nil:
			return clientError(ctx, context.Cause(ctx))
		case !ok:
			return t.session.Explain(f.err)
		}
		svc.relay.Rates.ChargeStreamed(key.principal, plainBytes(part.msgs, key.withCompressed))
		svc.relay.CountServed(part.servedBy, part.records)
		if err := t.deliverPart(ctx, part); err != nil || part.isEnd {
			return err
		}
	}
}

// plainBytes returns the size of responses as rate limits count it, which is before compression.
func plainBytes(msgs burst.Messages, mayHaveFrames bool) (size int) {
	if !mayHaveFrames {
		return msgs.Bytes()
	}
	for response := range msgs.All() {
		size += batched.PlainBytes(response.ReadOnlyData())
		response.Free()
	}
	return size
}

// deliverPart sends the responses of a part, and frees it.
func (t *tail) deliverPart(ctx context.Context, part wholePart) error {
	defer part.msgs.Free()
	if t.ownership != nil {
		if err := t.ownership.await(ctx); err != nil {
			return t.clientError(ctx, err)
		}
	}
	t.noteSource(part.servedBy, part.position)
	t.started = true
	return burst.Send(ctx, part.msgs, t.downstream.SendMsg)
}

// wholePart is the responses in one message of a node.
type wholePart struct {
	msgs     burst.Messages
	position record.Position // the node had read the log up to here
	servedBy string
	records  int
	isEnd    bool // of the range, or of the page
}

// wholeFetch gets the responses for one stream of all partitions, from one node after another. It has a goroutine of its own,
// so that it can give up its memory and its node's stream while the client does not read.
type wholeFetch struct {
	*reader
	fetchMemory
	wholeTurn
	account  *membudget.Account
	request  *logv1.TopicConsumeRequest // the client's
	home     homeNode
	minIndex uint64 // of a cursor's grant

	pace           *burst.Pace // of the responses that it makes from frames; nil unless the client takes large ones
	hasMetBadFrame bool

	// These cover exactly the parts that the tail has got or gets next, so another node repeats and skips nothing.
	bookmark    string
	page        pageLimit
	minPosition record.Position
	unsent      *wholePart // the tail was busy, so the fetch has paused with this part

	parts       chan wholePart
	isTailReady chan struct{} // the tail receives from it while it waits for a part
	err         error         // why parts was closed
}

// nextPart blocks the tail until there is a part. It returns false once the fetch has ended, which it does with its context.
func (f *wholeFetch) nextPart() (wholePart, bool) {
	for {
		select {
		case part, ok := <-f.parts:
			return part, ok
		case <-f.isTailReady:
		}
	}
}

var errRangeComplete = errors.New("the range is complete")

// run fetches until the range is complete, ctx ends or an error is final.
func (f *wholeFetch) run(ctx context.Context) {
	defer close(f.parts)
	f.memory = f.account.Reserve(membudget.Streams)
	defer f.memory.Release()
	f.turnBytes = f.svc.cfg.FetchBytes
	for f.err == nil {
		up, isLeader, err := f.next()
		if err != nil {
			f.err = f.backOff(ctx)
			continue
		}
		f.err = f.goOnAfter(ctx, up, isLeader, f.fetchFrom(ctx, up))
	}
}

// goOnAfter prepares the next stream after the last one has ended with err. It returns an error if none follows.
func (f *wholeFetch) goOnAfter(ctx context.Context, up route.Upstream, isLeader bool, err error) error {
	needed, isAboutMemory := f.endStream(err)
	if part := f.unsent; part != nil {
		f.unsent = nil
		select {
		case f.parts <- *part:
		case <-ctx.Done():
			part.msgs.Free()
		}
		if part.isEnd {
			return errRangeComplete
		}
	}
	if isAboutMemory {
		f.awaitTail(ctx, errors.Is(err, errPaused))
	}
	if needed > 0 {
		_ = f.memory.Wait(ctx, needed) // the switch below reports the end of ctx
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case isAboutMemory:
		if !f.hasToLeave(up) { // the node has not failed
			f.chosen = up
		}
		return nil
	case errors.Is(err, errRangeComplete):
		return err
	case errors.Is(err, errBadFrame):
		f.svc.relay.Logger.Warn("a consume stream goes on without compression", "topic", f.topic.String(), "node", up.ID(), "err", err)
		f.hasMetBadFrame = true
		return nil
	case errors.Is(err, record.ErrMalformedFetch):
		f.svc.relay.Logger.Error("a node sent an invalid response to a fetch", "topic", f.topic.String(), "node", up.ID())
	case errors.Is(err, errStalled):
		f.svc.metrics.stalls.Inc()
	}
	if !errors.Is(err, errRebalance) {
		refusal := f.prepareRetry(up, isLeader, err)
		if apierr.ReasonOf(refusal) == apierr.ReasonOutOfRange {
			return status.Convert(err).Err() // the node's text names the partition
		} else if refusal != nil {
			return refusal
		}
		f.reload()
	}
	f.svc.metrics.resumes.Inc()
	return nil
}

// fetchFrom fetches from one node until the stream fails, ends or should move, and returns the reason.
func (f *wholeFetch) fetchFrom(ctx context.Context, up route.Upstream) error {
	req := f.topic.request(0, f.minPosition, waitForPosition)
	req.MaxBytes = uint32(f.svc.cfg.FetchBytes)
	req.Bookmark = f.bookmark
	req.MinIndex = f.minIndex
	req.MaxRecords = f.page.left()
	limit := f.beginStream(req)
	// Decoding a frame takes up to 1 MiB, so it needs a reservation. A client that takes frames gets them in its responses.
	req.WithCompressed = f.isReserved() && !f.request.GetWithCompressed() && !f.hasMetBadFrame
	req.WithStamps = req.WithCompressed
	// The node chooses the size of responses, and does not know whether the proxy has memory for large ones.
	asked := proto.CloneOf(f.request)
	asked.WithLargeBatches = asked.WithLargeBatches && f.account.HasSpare(membudget.Streams)
	var err error
	req.WholeRequest, err = proto.Marshal(asked)
	if err != nil {
		return err
	}
	return f.follow(ctx, up, &f.home, req, limit, func(ctx context.Context, m *relay.ReceivedMessage) error {
		resp, msgs, err := decodeWhole(f.account, m.Bytes())
		switch {
		case err != nil:
			return err
		case resp.GetFrame() != nil && !req.WithCompressed:
			return record.ErrMalformedFetch
		case resp.GetFrame() != nil:
			defer m.Free()
			return f.passFrame(ctx, up, resp)
		}
		m.Free()
		if msgs.Count() == 0 {
			f.bookmark = cmp.Or(resp.GetBookmark(), f.bookmark)
			return f.checkAfterSilence(resp.GetBookmark() != "") // only a read makes a bookmark
		}
		size := msgs.Bytes()
		if err := f.pass(ctx, up, resp, msgs, resp.GetBookmark()); err != nil {
			return err
		}
		if size > burst.MaxJoinedBytes && asked.WithLargeBatches && !f.account.HasSpare(membudget.Streams) {
			return errNeedsTurn // the next stream asks for small responses
		}
		return f.checkAfterResponses(size)
	})
}

// pass gives the tail some responses of a node's message, after which the stream continues at a bookmark.
func (f *wholeFetch) pass(ctx context.Context, up route.Upstream, from *nodev1.FetchResponse, msgs burst.Messages, bookmark string) error {
	up.Answered()
	f.noteProgress()
	f.bookmark = cmp.Or(bookmark, f.bookmark)
	f.minPosition = max(f.minPosition, record.Position(from.GetVisible()))
	part := wholePart{msgs: msgs, position: f.minPosition, servedBy: up.ID(), records: countRecords(msgs)}
	f.page.add(part.records)
	part.isEnd = from.GetIsEnd() || f.page.isFull()
	if err := f.handOver(ctx, part); err != nil {
		return err
	}
	if part.isEnd {
		return errRangeComplete
	}
	return nil
}

// handOver gives a part to the tail. If the tail stays busy, it keeps the part in f.unsent, and returns errPaused.
func (f *wholeFetch) handOver(ctx context.Context, part wholePart) error {
	select {
	case f.parts <- part:
		return nil
	default:
	}
	began := time.Now()
	tick := time.NewTicker(turnTime)
	defer tick.Stop()
	for ctx.Err() == nil && !f.mustPause(f.account, time.Since(began)) {
		select {
		case f.parts <- part:
			return nil
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	f.unsent = &part
	return errPaused
}

// decodeWhole parses a node's message. The client's responses are its first field, and the account pays for their copy.
// A frame refers to the message.
func decodeWhole(account *membudget.Account, message []byte) (*nodev1.FetchResponse, burst.Messages, error) {
	field, kind, tagSize := protowire.ConsumeTag(message)
	if field != responsesField || kind != protowire.BytesType {
		return nil, burst.Messages{}, record.ErrMalformedFetch
	}
	resp := new(nodev1.FetchResponse)
	responses, size := protowire.ConsumeBytes(message[tagSize:])
	if size < 0 {
		return nil, burst.Messages{}, record.ErrMalformedFetch
	}
	frame, rest := cutWholeFrame(message[tagSize+size:])
	if proto.Unmarshal(rest, resp) != nil || resp.Frame != nil {
		return nil, burst.Messages{}, record.ErrMalformedFetch
	}
	resp.Frame = frame
	if frame != nil && (len(responses) > 0 || resp.GetBookmark() == "" || resp.GetIsEnd()) {
		return nil, burst.Messages{}, record.ErrMalformedFetch
	}
	// Without a bookmark, the next node would repeat these responses.
	if len(responses) > 0 && resp.GetBookmark() == "" && !resp.GetIsEnd() {
		return nil, burst.Messages{}, record.ErrMalformedFetch
	}
	msgs, ok := burst.Parse(account, responses)
	if !ok {
		return nil, msgs, record.ErrMalformedFetch
	}
	return resp, msgs, nil
}
