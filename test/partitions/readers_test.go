package partitions

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// source waits for a follower's next records. It may return none.
type source func() ([]write, error)

// followers start before the first write, and must get every record once. All readers must have the order of the first.
var followers = []struct {
	name string
	open func(*world, context.Context, *twin) source
}{
	{"a stream that resumes", (*world).resumingStream},
	{"a naive stream", (*world).naiveStream},
	{"a tail", func(w *world, ctx context.Context, tw *twin) source { return w.tail(ctx, tw, 0) }},
	{"a tail that resumes", func(w *world, ctx context.Context, tw *twin) source { return w.tail(ctx, tw, 11) }},
	{"a cursor", (*world).cursor},
	{"a cursor over HTTP", (*world).httpCursor},
}

// rereaders read the whole topic at each check, and return its records oldest first.
var rereaders = []struct {
	name string
	read func(*world, *twin) []write
}{
	{"a list", func(w *world, tw *twin) []write { return w.list(tw, "?n=13") }},
	{"a list of the newest", func(w *world, tw *twin) []write {
		writes := w.list(tw, "?n=17&order=newest")
		slices.Reverse(writes)
		return writes
	}},
	{"Scan", (*world).scan},
}

type follower struct {
	name string
	next source
	stop context.CancelFunc // makes next fail
	got  []write
}

// catchUp reads until the follower has what is expected.
func (f *follower) catchUp(want expectation) error {
	timer := time.AfterFunc(patience, f.stop)
	defer timer.Stop()
	for {
		mismatches := want.mismatches(historiesOf(f.got))
		if len(mismatches) == 0 {
			return nil
		}
		writes, err := f.next()
		if err != nil {
			return errors.Join(err, errors.New(strings.Join(mismatches, "\n")))
		}
		f.got = append(f.got, writes...)
	}
}

// check compares all readers of all twins with the model.
func (w *world) check() {
	w.endTransaction()
	w.logf("check")
	w.checkFollowers()
	for _, tw := range w.twins {
		want := w.model.expect(tw, false)
		for _, reader := range rereaders {
			got := reader.read(w, tw)
			require.Empty(w.t, want.mismatches(historiesOf(got)), "%s of %s", reader.name, tw.name)
			w.requireOrder(tw, got, reader.name)
		}
		w.checkRivalries(tw)
	}
	w.readVersions()
}

func (w *world) checkFollowers() {
	for _, tw := range w.twins {
		want := w.model.expect(tw, true)
		for _, f := range tw.followers {
			require.NoError(w.t, f.catchUp(want), "%s of %s", f.name, tw.name)
			w.requireOrder(tw, f.got, f.name)
		}
	}
}

// requireOrder compares a reader's values with those of a stream of all partitions, which has caught up. Tombstones look alike, so
// only the model checks their places.
func (w *world) requireOrder(tw *twin, got []write, reader string) {
	stream := tw.followers[0].got
	for _, r := range got {
		if r.value == tombstone {
			continue
		}
		i := slices.Index(stream, r)
		require.GreaterOrEqual(w.t, i, 0, "%s of %s has %v out of order:\n%v\n%v", reader, tw.name, r, got, tw.followers[0].got)
		stream = stream[i+1:]
	}
}

func writesOf(resp *logv1.ConsumeResponse) (writes []write) {
	if resp.GetRecord() != nil {
		return []write{writeOf(resp.GetRecord())}
	}
	for _, r := range resp.GetRecords() {
		writes = append(writes, writeOf(r))
	}
	return writes
}

// naiveStream knows only ConsumeStream and the topic's name, and never calls again.
func (w *world) naiveStream(ctx context.Context, tw *twin) source {
	stream, err := logv1.NewTopicsClient(w.client.Conn()).ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: tw.name})
	require.NoError(w.t, err)
	return func() ([]write, error) {
		resp, err := stream.Recv()
		return writesOf(resp), err
	}
}

// resumingStream opens a new stream for every few records, at the bookmark of the last one.
func (w *world) resumingStream(ctx context.Context, tw *twin) source {
	const recordsPerStream = 7
	req := &logv1.TopicConsumeRequest{Topic: tw.name, AllPartitions: new(logv1.TopicRange)}
	var stream logv1.Topics_ConsumeStreamClient
	hangUp := func() {}
	received := 0
	return func() (_ []write, err error) {
		if received%recordsPerStream == 0 {
			hangUp()
			streamCtx, cancel := context.WithCancel(ctx)
			hangUp = cancel
			stream, err = logv1.NewTopicsClient(w.client.Conn()).ConsumeStream(streamCtx, req)
			if err != nil {
				return nil, err
			}
		}
		resp, err := stream.Recv()
		received++
		req.AllPartitions.Bookmark = resp.GetBookmark()
		return writesOf(resp), err
	}
}

func (w *world) cursor(ctx context.Context, tw *twin) source {
	done := ""
	return func() ([]write, error) {
		resp, err := w.client.Topic(tw.name).Cursor("grpc").Next(ctx, done, time.Second)
		if resp.GetDone() != "" {
			done = resp.GetDone()
		}
		return writesOf(resp), err
	}
}

func (w *world) scan(tw *twin) []write { return w.scanTopic(w.client.Topic(tw.name)) }

func (w *world) scanTopic(topic *client.Topic) []write {
	writes, err := scan(w.ctx, topic)
	require.NoError(w.t, err)
	return writes
}

func scan(ctx context.Context, topic *client.Topic) (writes []write, _ error) {
	err := topic.Scan(ctx, client.Range{}, func(r *logv1.Record) error {
		writes = append(writes, writeOf(r))
		return nil
	})
	return writes, err
}
