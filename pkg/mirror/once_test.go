package mirror

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// stepper is a mirror that the test moves step by step.
type stepper struct {
	*Mirror
	from    *site
	session *session
	stream  nodev1.Mirror_ReadPagesClient
	cancel  func()
	unsent  *nodev1.ReadResponse
}

func (m *stepper) crash() {
	if m.stream != nil {
		m.cancel()
	}
	m.session, m.stream = nil, nil
}

func (m *stepper) survey() (err error) {
	if m.session == nil {
		m.session = &session{Mirror: m.Mirror, task: &task{}}
	}
	if err := m.session.survey(m.from.t.Context()); err != nil || m.stream != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(m.from.t.Context(), 2*testTimeout)
	m.cancel, m.unsent = cancel, new(nodev1.ReadResponse)
	m.stream, err = m.session.openStream(ctx)
	return err
}

// copy copies up to n batches, each of which must be a whole group.
func (m *stepper) copy(n int) error {
	d, _, _ := m.from.state()
	isBehind := func(t *nodev1.MirrorTopic) bool { return m.session.read.GetOffsets()[t.GetId()] < t.GetNext() }
	for n > 0 && slices.ContainsFunc(d.GetTopics(), isBehind) {
		if len(m.unsent.GetBatches()) == 0 {
			m.unsent = must(m.stream.Recv())
		}
		resp, cut := m.unsent, min(n, len(m.unsent.GetBatches()))
		m.unsent, n = &nodev1.ReadResponse{Batches: resp.Batches[cut:]}, n-cut
		resp.Batches = resp.Batches[:cut]
		if err := m.session.write(m.from.t.Context(), resp, inbox{}); err != nil {
			return err
		}
	}
	return nil
}

// input is a job in one run of the queue.
type input struct {
	run    uint64
	offset record.Offset
}

// workload turns inputs into outputs, through a queue and a cursor.
type workload struct {
	*site
	rng     *rand.Rand
	inputs  int
	runs    []entry.Run
	held    []*logv1.Delivery
	outputs []input // by offset; the cursor's have the run 0
	letters []input
	acked   map[input]bool
	checked int // how often a target has promised exactly-once processing
}

func (w *workload) beginRun() {
	_, queue, _ := w.state()
	w.runs, w.held = append(w.runs, queue.Run), nil
}

func (w *workload) step(ctx context.Context) {
	settings := &logv1.QueueSettings{LeaseMs: new(uint32(time.Hour.Milliseconds())), MaxAttempts: new(uint32(255))}
	switch n := w.rng.IntN(50); {
	case n == 0 && w.runs != nil:
		require.NoError(w.t, w.queue().Delete(ctx))
		fallthrough
	case w.runs == nil:
		must(w.queue().EnsureAt(ctx, onceStart+uint64(w.rng.IntN(w.inputs+1)), settings))
		w.beginRun()
	case n == 1:
		must(w.queue().Rewind(ctx, onceStart+uint64(w.rng.IntN(w.inputs+1))))
		w.beginRun()
	case n < 8:
		if in := must(w.Topic("in").Cursor("c").Next(ctx, "", 0)); in.GetRecord() != nil {
			w.output(in.GetDone())
			w.outputs = append(w.outputs, input{0, record.Offset(in.GetRecord().GetOffset())})
		}
	case len(w.held) < 3:
		must(w.ProduceBatch(ctx, "", w.Topic("in").Part(sample(0), sample(1), sample(2))))
		w.inputs, w.held = w.inputs+3, append(w.held, w.receive(4)...)
	default:
		i := w.rng.IntN(len(w.held))
		receipt, in := w.held[i].GetReceipt(), input{w.runs[len(w.runs)-1].ID, record.Offset(w.held[i].GetRecord().GetOffset())}
		w.held = slices.Delete(w.held, i, i+1)
		switch n % 7 {
		case 0:
			must(w.queue().Ack(ctx, receipt))
			w.acked[in] = true
		case 1:
			must(w.queue().Retry(ctx, 0, "again", receipt))
			must(w.queue().RunNow(ctx, uint64(in.offset)))
		case 2:
			must(w.queue().GiveUp(ctx, "broken", receipt))
			w.letters = append(w.letters, in)
		default:
			w.output(receipt)
			w.outputs = append(w.outputs, in)
		}
	}
}

// check returns the jobs that a forced promotion of the target would deliver now. They must be those without an output.
func (w *workload) check(target *site) (open []uint64, isPromised bool) {
	d, queue, table := target.state()
	topics := map[string]*nodev1.MirrorTopic{}
	for _, t := range d.GetTopics() {
		topics[t.GetName()] = t
	}
	outputs, letters := w.outputs[:topics["out"].GetNext()], w.letters[:topics["in.dead"].GetNext()]
	isExact := slices.ContainsFunc(d.GetLinks(), func(l *nodev1.MirrorLink) bool { return stateOf(l) == entry.Follow && l.GetExact() })
	isPromised = isExact && !queue.MayRepeat
	if isPromised {
		w.checked++
		for _, later := range w.runs[slices.Index(w.runs, queue.Run)+1:] {
			require.False(w.t, slices.ContainsFunc(outputs, func(in input) bool { return in.run == later.ID }), "the queue is in an old run")
		}
	}
	cursor := must(decodeConsumers(topics["in"]))[record.Consumer{Topic: "in", Name: "c"}]
	for offset := record.Offset(onceStart); uint64(offset) < topics["in"].GetNext(); offset++ {
		require.Equal(w.t, slices.Contains(outputs, input{0, offset}), cursor != nil && offset < cursor.Next, "the cursor at %d", offset)
		in, j := input{queue.Run.ID, offset}, table.Get(offset)
		isIn := func(o input) bool { return o == in || !isPromised && o.run != 0 && o.offset == offset }
		switch letter := slices.IndexFunc(letters, isIn); j.State {
		case jobs.Finished:
			require.True(w.t, slices.ContainsFunc(outputs, isIn) || w.acked[in] || offset < queue.Run.First, "job %d lacks its output", offset)
		case jobs.Dead:
			require.True(w.t, isIn(letters[j.Link]), "job %d lacks its letter", offset)
		default:
			require.False(w.t, isPromised && in.run != 0 && (letter >= 0 || slices.Contains(outputs, in)), "job %d would repeat", offset)
			open = append(open, uint64(offset))
		}
	}
	return open, isPromised
}

// newStepper returns a mirror whose target is checked after every entry. It sometimes loses the response, and starts anew.
func (w *workload) newStepper(from, to *site) *stepper {
	m := newMirror(from, to)
	redial(&m.target, grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, resp any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if err := invoke(ctx, method, req, resp, c, opts...); err != nil {
			return err
		}
		w.check(to)
		if w.rng.IntN(12) == 0 {
			return apierr.Failed{Why: "the test cuts"}
		}
		return nil
	}))
	return &stepper{Mirror: m, from: from}
}

func (w *workload) run(ctx context.Context, steps int, mirrors ...*stepper) {
	for range steps {
		var err error
		m := mirrors[w.rng.IntN(len(mirrors))]
		switch n := w.rng.IntN(10); {
		case n < 5:
			w.step(ctx)
		case n == 5 || m.stream == nil:
			err = m.survey()
		default:
			err = m.copy(1 + w.rng.IntN(8))
		}
		if err != nil {
			require.True(w.t, errors.Is(err, errReplan) || strings.Contains(err.Error(), "the test cuts"), "%v", err)
			m.crash()
		}
	}
	for _, m := range mirrors {
		m.crash()
	}
}

// onceStart puts the jobs on both sides of the end of a block.
const onceStart = 1000

// Two mirrors copy from a to b, and one from b to c. Then b takes over, and is mirrored back until it is lost.
func TestEveryCutOfTheStreamKeepsProcessingExactlyOnce(t *testing.T) {
	ctx, a, b := twoSites(t)
	c, seed := newSite(t), testutil.Seed(t, "LOGD_MIRROR_SEED", 1)
	w := &workload{site: a, rng: rand.New(rand.NewPCG(seed, 0)), acked: map[input]bool{}}
	must(nodev1.NewMirrorClient(a.Conn()).StartTopic(ctx, &nodev1.StartTopicRequest{Topic: "in", Offset: onceStart}))
	must(a.Topic("in").Cursor("c").Rewind(ctx, onceStart))
	mirrorOnce(a, b)
	mirrorOnce(b, c)
	w.run(ctx, 400, w.newStepper(a, b), w.newStepper(a, b), w.newStepper(b, c))

	require.Empty(t, must(newMirror(a, b).Promote(ctx, "", false)).MayRepeat)
	requireEqualQueues(a, b)
	w.site, w.held = b, nil
	w.run(ctx, 200, w.newStepper(b, a), w.newStepper(b, c))

	open, isPromised := w.check(c)
	forcePromote(b, c)
	require.Equal(t, isPromised, len(mayRepeat(b, c)) == 0)
	var delivered []uint64
	for got := c.receive(100); len(got) > 0; got = c.receive(100) {
		for _, d := range got {
			delivered = append(delivered, d.GetRecord().GetOffset())
		}
	}
	require.ElementsMatch(t, open, delivered)
	require.Greater(t, w.checked, 100, fmt.Sprint("too few promises with seed ", seed))
	mirrorOnce(b, a)
	requireEqualQueues(b, a)
}
