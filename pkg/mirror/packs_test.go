package mirror

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// erase starts a purge, which packs the whole log.
func (s *site) erase(topic string, ranges ...*logv1.OffsetRange) uint64 {
	return must(logv1.NewTopicsClient(s.Conn()).Erase(s.t.Context(), &logv1.EraseRequest{Topic: topic, Ranges: ranges})).GetErasureId()
}

// pack returns once all retained records are in packs, and no deleted ones.
func (s *site) pack() {
	s.t.Helper()
	req := &logv1.GetErasureRequest{ErasureId: s.erase("default")}
	s.await(func() bool { return must(logv1.NewTopicsClient(s.Conn()).GetErasure(s.t.Context(), req)).GetDone() })
}

func (s *site) await(isDone func() bool) {
	s.t.Helper()
	require.Eventually(s.t, isDone, testTimeout, 10*time.Millisecond)
}

func (s *site) runs() []string {
	return must(filepath.Glob(filepath.Join(s.cluster.Nodes()[0].Config().DataDir, "raft", "packs", "*.index")))
}

// stream returns the messages that a first copy gets.
func (s *site) stream() (all []*nodev1.ReadResponse) {
	d, _, _ := s.state()
	stream := must(s.read(&nodev1.ReadRequest{ClusterId: d.GetClusterId(), Patterns: []string{"*"}}))
	for left := d.GetPosition(); left > 0; {
		all = append(all, must(stream.Recv()))
		for _, b := range all[len(all)-1].GetBatches() {
			left -= uint64(b.GetCount())
		}
	}
	return all
}

func TestBatchesDonesAndTimesSurvivePacking(t *testing.T) {
	ctx, a, b := twoSites(t)
	c := newSite(t)
	const rounds = 16 // as many runs as a merge needs
	a.produce("in", rounds+1)
	got := a.receive(rounds)
	mirrorOnce(a, b)
	mirrorOnce(b, c)
	first, second := &stepper{from: a, Mirror: newMirror(a, b)}, &stepper{from: b, Mirror: newMirror(b, c)}
	for _, m := range []*stepper{first, second} { // their only snapshots precede the dones
		require.NoError(t, m.survey())
		m.cancel()
	}
	must(a.Topic("in").Schedule(ctx, client.After(time.Hour), sample(0)))
	var middle time.Time
	for i, job := range got {
		if i == rounds/2 {
			middle = time.Now()
		}
		before := a.runs() // the last purge may still ask for a flush, which would take the next batch
		large := &logv1.Record{Value: noise(i, 20<<10)}
		must(a.ProduceDone(ctx, "", job.GetReceipt(), a.Topic("x").Part(large), a.Topic("y").Part(large)))
		a.erase("default")
		a.await(func() bool { return !slices.Equal(before, a.runs()) })
	}
	a.await(func() bool { return len(a.runs()) == 1 })

	for _, m := range []*stepper{first, second} {
		m.from.pack()
		messages := m.from.stream()
		require.Greater(t, len(messages), 1)
		for _, resp := range messages {
			require.Equal(t, "y", resp.GetBatches()[len(resp.GetBatches())-1].GetTopic(), "a message ends within an atomic batch")
		}
		m.stream = must(m.session.openStream(ctx))
		require.NoError(t, m.copy(1000))
	}
	c.pack()
	c.restart()
	require.NoError(t, checkEqual(a, c, "in", "x", "y"))
	require.EqualValues(t, rounds/2, must(c.Topic("x").OffsetAt(ctx, middle)))
	forcePromote(b, c)
	require.Empty(t, mayRepeat(b, c))
	c.requireDeliveries(rounds)
}

func noise(seed, size int) []byte {
	b := make([]byte, size)
	must(rand.NewChaCha8([32]byte{byte(seed)}).Read(b))
	return b
}

func TestErasedRecordsStopNoCopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	const tiny = 50_000 // their placeholders exceed the limit of a batch
	must(a.ProduceBatch(ctx, "", a.Topic("before").Part(slices.Repeat([]*logv1.Record{{Timestamp: 1}}, tiny)...)))
	a.erase("before", &logv1.OffsetRange{First: 1, Next: tiny})
	a.produce("source", 1)
	a.produce("target", 1)
	mirrorOnce(a, b)
	require.NoError(t, checkEqual(a, b, "before"))

	a.erase("source", &logv1.OffsetRange{Next: 1})
	b.erase("target", &logv1.OffsetRange{Next: 1})
	a.produce("source", 1)
	a.produce("target", 1)
	a.pack()
	b.pack()
	require.Empty(t, must(newMirror(a, b).Status(ctx, "")).Unchecked, "a placeholder keeps its append time")
	require.Empty(t, mirrorOnce(a, b).Problems)
	for topic, want := range map[string]string{"source": "", "target": ""} {
		got := must(b.records(topic))
		require.Len(t, got, 2)
		require.Equal(t, want, string(got[0].GetValue()))
	}
}

func TestAStreamNoticesAGapAtTheEndOfATopic(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("short", 1)
	a.produce("long", 1)
	mirrorOnce(a, b)
	large := &logv1.Record{Value: make([]byte, 300<<10)}
	for range 8 {
		must(a.Topic("long").Produce(ctx, large))
	}
	must(a.ProduceBatch(ctx, "", a.Topic("short").Part(sample(0)), a.Topic("long").Part(sample(0))))
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	redial(&m.source, grpc.WithInitialWindowSize(64<<10)) // so the stream waits
	require.NoError(t, m.survey())
	defer m.crash()
	require.NoError(t, m.copy(1))
	must(a.Topic("short").Trim(ctx, 2))
	a.pack()
	for {
		resp, err := m.stream.Recv()
		if err != nil {
			require.ErrorIs(t, streamError(err), errReplan)
			break
		}
		require.Less(t, resp.GetBatches()[0].GetFirstOffset(), uint64(9), "half of an atomic batch")
	}
	require.Equal(t, Gap, topicOf(mirrorOnce(a, b), "short").State)
}
