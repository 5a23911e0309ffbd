package produce_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// TestTopicsSim is TestProduceSim over five topics, with conditions, batches, repeated request ids and a permission
// that is repeatedly granted and revoked. (../DESIGN.md X10–X14, X21, X23–X25)
func TestTopicsSim(t *testing.T) {
	suite.Join(t, "heavy")
	runSeeds(t, func(t *testing.T, seed uint64, counts map[string]int) {
		if err := simulateTopics(t, seed, counts, false); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}, "OK", "CONFLICT", "TOPIC_NOT_FOUND", "PermissionDenied", "NOT_SENT", "OUTCOME_UNKNOWN", "resent", "duplicates")
}

func TestTopicsSimCatchesARefusalThatEndsTheStream(t *testing.T) {
	suite.Join(t, "heavy")
	var err error
	for seed := uint64(0); seed < 10 && err == nil; seed++ {
		testutil.Bubble(t, func(t *testing.T) { err = simulateTopics(t, seed, map[string]int{}, true) })
	}
	require.Error(t, err)
	t.Log(err)
}

// The permission to write to "flaky" is repeatedly granted and revoked. Clients also write to "deleted" now and then.
var simTopics = []string{"default", "orders", "audit", "events", "flaky"}

// errNoResponse is the outcome of the records that follow a stream's failed record.
var errNoResponse = errors.New("unanswered")

// attempt is a request, and what its client was told.
type attempt struct {
	parts   []*logv1.TopicRecords
	offsets []uint64
	err     error
	absent  bool // the client may conclude that it is not appended
}

// isDefiniteRefusal returns whether err says that a request was not appended.
func isDefiniteRefusal(err error) bool {
	return apierr.Answered(err) && apierr.ReasonOf(err) != apierr.ReasonOutcomeUnknown
}

// simClient makes random requests, and remembers them in order.
type simClient struct {
	logv1.TopicsClient
	id, sent int
	rng      *rand.Rand
	next     map[string]uint64 // the client's guess of each topic's next offset
	attempts []attempt
}

func (c *simClient) pause() { time.Sleep(randomDuration(c.rng, 500*time.Millisecond)) }

// part returns n new records for a random topic. The part has an expected offset with a probability of 1/oneIn.
func (c *simClient) part(n, oneIn int) *logv1.TopicRecords {
	p := &logv1.TopicRecords{Topic: simTopics[c.rng.IntN(len(simTopics))]}
	if c.rng.IntN(50) == 0 {
		p.Topic = "deleted"
	}
	if next := c.next[p.Topic]; c.rng.IntN(oneIn) == 0 {
		p.ExpectedOffset = &next
	}
	for range n {
		c.sent++
		p.Records = append(p.Records, &logv1.Record{Value: fmt.Appendf(nil, "%d-%d %s", c.id, c.sent, strings.Repeat("x", c.rng.IntN(100)))})
	}
	return p
}

// call makes a Produce or a ProduceBatch. It tries again after a conflict and, with a request id,
// after an unknown outcome.
func (c *simClient) call() {
	a := attempt{parts: []*logv1.TopicRecords{c.part(1, 4)}, absent: true}
	for c.rng.IntN(3) == 0 {
		a.parts = append(a.parts, c.part(1+c.rng.IntN(4), 8))
	}
	base, hasID := context.Background(), c.id%2 == 0
	if hasID {
		base = metadata.AppendToOutgoingContext(base, "logd-request-id", fmt.Sprint(c.id, "-", c.sent))
	}
	for range 3 {
		ctx, cancel := context.WithTimeout(base, randomDuration(c.rng, 8*time.Second))
		a.offsets, a.err = send(ctx, c, a.parts...)
		cancel()
		a.absent = a.absent && isDefiniteRefusal(a.err)
		if info, _ := apierr.From(a.err); info.Reason == apierr.ReasonConflict && a.absent && len(a.parts) == 1 {
			*a.parts[0].ExpectedOffset, _ = info.Uint(apierr.KeyNext)
		} else if a.err == nil || a.absent || !hasID {
			break
		}
	}
	c.attempts = append(c.attempts, a)
}

// singleRecords gives a ProduceStream the methods of ProduceBatchStream.
type singleRecords struct {
	logv1.Topics_ProduceStreamClient
}

func (s singleRecords) Send(p *logv1.TopicRecords) error { return s.SendMsg(single(p)) }

func (s singleRecords) Recv() (*logv1.ProduceBatchResponse, error) {
	resp, err := s.Topics_ProduceStreamClient.Recv()
	return &logv1.ProduceBatchResponse{Offsets: []uint64{resp.GetOffset()}}, err
}

func (c *simClient) open(ctx context.Context) (_ logv1.Topics_ProduceBatchStreamClient, maxRecords int, _ error) {
	if c.id%2 == 0 {
		s, err := c.ProduceStream(ctx)
		return singleRecords{s}, 1, err
	}
	s, err := c.ProduceBatchStream(ctx)
	return s, 5, err
}

// stream sends records on one ProduceStream or ProduceBatchStream.
func (c *simClient) stream(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, maxRecords, err := c.open(ctx)
	if err != nil {
		return
	}
	var sent []*logv1.TopicRecords
	for range 1 + c.rng.IntN(40) {
		p := c.part(1+c.rng.IntN(maxRecords), 40)
		if s.Send(p) != nil {
			break
		}
		sent = append(sent, p)
		if c.rng.IntN(8) == 0 {
			c.pause()
		}
	}
	if c.rng.IntN(6) == 0 {
		cancel()
	}
	_ = s.CloseSend()
	for _, p := range sent {
		a := attempt{parts: []*logv1.TopicRecords{p}, err: errNoResponse}
		if err == nil {
			var resp *logv1.ProduceBatchResponse
			resp, err = s.Recv()
			if errors.Is(err, io.EOF) {
				t.Errorf("the stream of client %d ended early", c.id)
			}
			a.offsets, a.err = resp.GetOffsets(), err
			if err == nil {
				c.next[p.Topic] = a.offsets[0] + uint64(len(p.Records))
			}
		}
		a.absent = isDefiniteRefusal(err) // a refusal applies to all later records too
		c.attempts = append(c.attempts, a)
	}
}

// simulateTopics runs one simulation, and returns an error for the first violated guarantee.
func simulateTopics(t *testing.T, seed uint64, counts map[string]int, refusalEndsStream bool) error {
	rng := rand.New(rand.NewPCG(seed, 0))
	c, p := newSim(t, rng)
	c.RefusalEndsStream = refusalEndsStream
	c.DeleteTopic("deleted")
	if rng.IntN(2) == 0 {
		c.Elect("") // the first streams open during the failures
	}
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var clients []*simClient
	for i := range 18 {
		client := &simClient{TopicsClient: logv1.NewTopicsClient(p.Dial()), id: i, rng: rand.New(rand.NewPCG(seed, uint64(i)+1)), next: map[string]uint64{}}
		clients = append(clients, client)
		wg.Go(func() {
			for ; ctx.Err() == nil; client.pause() {
				if i%3 == 0 {
					client.stream(t)
				} else {
					client.call()
				}
			}
		})
	}
	wg.Go(func() {
		for ctx.Err() == nil {
			time.Sleep(900 * time.Millisecond)
			c.Refuse("flaky", errForbidden)
			time.Sleep(400 * time.Millisecond)
			c.Refuse("flaky", nil)
		}
	})
	injectFaults(c, p, rng)
	stop()
	wg.Wait()
	finishSim(t, p, counts)
	return checkTopics(c, clients, counts)
}

// recordLocation is where a record is.
type recordLocation struct {
	topic  string
	offset uint64
}

func checkTopics(c *forwardtest.Cluster, clients []*simClient, counts map[string]int) error {
	log := map[string]recordLocation{}
	for _, topic := range simTopics {
		for offset, v := range c.TopicValues(topic) {
			if _, ok := log[v]; ok {
				return fmt.Errorf("%s is in the log twice", v)
			}
			log[v] = recordLocation{topic, uint64(offset)}
		}
	}
	for _, client := range clients {
		next := map[string]uint64{}
		for _, a := range client.attempts {
			what := string(apierr.ReasonOf(a.err))
			if what == "" {
				what = status.Code(a.err).String()
			}
			counts[what]++
			if err := errors.Join(a.checkRefusal(what), a.check(log, next)); err != nil {
				return fmt.Errorf("%v was answered with %v, %s: %w", a.parts, a.offsets, fmt.Sprint(a.err), err)
			}
		}
	}
	return nil
}

// checkRefusal returns an error if nothing in the request justifies the named kind of refusal.
func (a attempt) checkRefusal(what string) error {
	isCause := map[string]func(*logv1.TopicRecords) bool{
		"CONFLICT":          func(p *logv1.TopicRecords) bool { return p.ExpectedOffset != nil },
		"TOPIC_NOT_FOUND":   func(p *logv1.TopicRecords) bool { return p.Topic == "deleted" },
		"PermissionDenied":  func(p *logv1.TopicRecords) bool { return p.Topic == "flaky" },
		"REQUEST_ID_REUSED": func(*logv1.TopicRecords) bool { return false },
	}[what]
	if isCause != nil && !slices.ContainsFunc(a.parts, isCause) {
		return errors.New("the refusal belongs to another request")
	}
	return nil
}

// check compares the attempt with the log. For each topic, next[topic] is the offset that follows the client's earlier
// records.
func (a attempt) check(log map[string]recordLocation, next map[string]uint64) error {
	_, appended := log[string(a.parts[0].Records[0].Value)]
	switch {
	case appended && a.absent:
		return errors.New("the request was refused but is in the log")
	case !appended && a.err == nil:
		return errors.New("the request was acknowledged but is not in the log")
	}
	for i, p := range a.parts {
		first := log[string(p.Records[0].Value)].offset
		for k, r := range p.Records {
			if at, ok := log[string(r.Value)]; ok != appended || ok && at != (recordLocation{p.Topic, first + uint64(k)}) {
				return fmt.Errorf("the request is split or misplaced: %s is at %v", r.Value, at)
			}
		}
		switch {
		case !appended:
		case a.err == nil && a.offsets[i] != first, p.ExpectedOffset != nil && *p.ExpectedOffset != first:
			return fmt.Errorf("part %d is at %d", i, first)
		case first < next[p.Topic]:
			return fmt.Errorf("part %d is before an earlier record of its client", i)
		case a.err == nil || p.Topic != "default": // in the default topic, a later request may go through another appender
			next[p.Topic] = first + uint64(len(p.Records))
		}
	}
	return nil
}
