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

// followers start before the first write, and must get every record once.
var followers = []struct {
	name string
	open func(*world, context.Context, *twin) source
}{
	{"a naive stream", (*world).naiveStream},
	{"a stream that resumes", (*world).resumingStream},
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
	got  histories
}

// catchUp reads until the follower has what is expected.
func (f *follower) catchUp(want expectation) error {
	timer := time.AfterFunc(patience, f.stop)
	defer timer.Stop()
	for {
		mismatches := want.mismatches(f.got)
		if len(mismatches) == 0 {
			return nil
		}
		writes, err := f.next()
		if err != nil {
			return errors.Join(err, errors.New(strings.Join(mismatches, "\n")))
		}
		for _, r := range writes {
			f.got.add(r)
		}
	}
}

// check compares all readers of all twins with the model.
func (w *world) check() {
	w.endTransaction()
	w.logf("check")
	for _, tw := range w.twins {
		want := w.model.expect(tw, false)
		for _, reader := range rereaders {
			got := histories{}
			for _, r := range reader.read(w, tw) {
				got.add(r)
			}
			require.Empty(w.t, want.mismatches(got), "%s of %s", reader.name, tw.name)
		}
	}
	w.checkFollowers()
	w.readVersions()
}

func (w *world) checkFollowers() {
	for _, tw := range w.twins {
		want := w.model.expect(tw, true)
		for _, f := range tw.followers {
			require.NoError(w.t, f.catchUp(want), "%s of %s", f.name, tw.name)
		}
	}
}

func writesOf(resp *logv1.ConsumeResponse) []write {
	if resp.GetRecord() == nil {
		return nil
	}
	return []write{writeOf(resp.GetRecord())}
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

func (w *world) scan(tw *twin) (writes []write) {
	err := w.client.Topic(tw.name).ScanPartitions(w.ctx, client.Range{}, func(_ *uint32, r *logv1.Record) error {
		writes = append(writes, writeOf(r))
		return nil
	})
	require.NoError(w.t, err, tw.name)
	return writes
}
