package loadgen

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// Load describes what Produce sends.
type Load struct {
	Size     int     // of a record's value, in bytes
	InFlight int     // records at a time; streams divide them equally. 0, with Stream: a Producer's default window
	Rate     float64 // records per second; 0: no limit
	Stream   bool    // use streams instead of single calls
}

// sendSchedule decides which record is sent next and when it is due.
type sendSchedule struct {
	records   uint64  // 0: no limit
	rate      float64 // 0: no limit
	start     time.Time
	scheduled atomic.Uint64
	calls     atomic.Uint64 // chooses the topic of a single call
}

// next blocks until the next record is due, and returns the time from which its duration counts.
// It returns false if there are no more records.
func (t *sendSchedule) next(ctx context.Context) (time.Time, bool) {
	i := t.scheduled.Add(1) - 1
	if t.records > 0 && i >= t.records {
		return time.Time{}, false
	}
	if t.rate == 0 {
		return time.Now(), ctx.Err() == nil
	}
	due := t.start.Add(time.Duration(float64(i) / t.rate * float64(time.Second)))
	return due, wait.Sleep(ctx, time.Until(due)) == nil && ctx.Err() == nil
}

// Produce sends the load. At the end, it waits for the records in flight.
func (b *Bench) Produce(ctx context.Context, l Load) {
	ctx, cancel := b.withTimeLimit(ctx)
	defer cancel()
	value := make([]byte, l.Size)
	_, _ = rand.Read(value) // never fails; random data is the worst case for compression
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	for i, random := range value { // use letters, since people may look at the records in the log
		value[i] = letters[int(random)%len(letters)]
	}
	record := &logv1.Record{Value: value}
	t := &sendSchedule{records: b.opt.Records, rate: l.Rate, start: time.Now()}
	if l.Stream {
		inFlight := cmp.Or(l.InFlight, defaults.WindowBytes/(proto.Size(record)+defaults.WindowRecordBytes))
		b.runStreams(func(topic *client.Topic) { b.sendStream(ctx, topic, record, t, max(1, inFlight/b.streams())) })
		return
	}
	runConcurrently(l.InFlight, func(i int) { b.sendCalls(ctx, b.conns[i%len(b.conns)], record, t) })
}

// sendCalls sends records in single calls, one after the other.
func (b *Bench) sendCalls(ctx context.Context, c *client.Client, record *logv1.Record, t *sendSchedule) {
	for {
		startTime, ok := t.next(ctx)
		if !ok || b.hasOnlyFailures() {
			return
		}
		topic := b.opt.Topics[(t.calls.Add(1)-1)%uint64(len(b.opt.Topics))]
		_, err := cli.Topic(c, topic).Produce(context.WithoutCancel(ctx), record) // the connection applies -timeout
		b.observe(startTime, len(record.GetValue()), err)
	}
}

// sendWindow limits the records in flight on one stream. Both channels have that limit as their capacity.
type sendWindow struct {
	slots      chan struct{}  // holds a value for each record that is in flight or about to be sent
	startTimes chan time.Time // the start times of the records in flight, in order
}

// sendStream sends records on one stream, with at most size of them in flight.
func (b *Bench) sendStream(ctx context.Context, topic *client.Topic, record *logv1.Record, t *sendSchedule, size int) {
	streamCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stream, err := topic.ProduceStream(streamCtx)
	if err != nil {
		b.observe(time.Now(), 0, err)
		return
	}
	window := sendWindow{slots: make(chan struct{}, size), startTimes: make(chan time.Time, size)}
	receiverDone := make(chan struct{})
	go func() { // receives the responses; sendStream waits for it
		defer close(receiverDone)
		for {
			_, err := stream.Recv()
			if errors.Is(err, io.EOF) && len(window.startTimes) == 0 {
				return
			}
			if err != nil {
				b.observe(time.Now(), 0, err)
				return
			}
			b.observe(<-window.startTimes, len(record.GetValue()), nil)
			<-window.slots
		}
	}()
	sendRecords(ctx, stream, record, t, window, receiverDone)
	_ = stream.CloseSend() // the receiver reports a broken stream
	<-receiverDone
}

// sendRecords sends until there are no more records or the receiver has ended.
func sendRecords(ctx context.Context, stream *client.ProduceStream, record *logv1.Record, t *sendSchedule, window sendWindow, receiverDone <-chan struct{}) {
	for {
		// Take the slot first: without a rate, a record's duration begins when next returns.
		select {
		case window.slots <- struct{}{}:
		case <-receiverDone:
			return
		}
		startTime, ok := t.next(ctx)
		if !ok {
			return
		}
		window.startTimes <- startTime
		if stream.Send(record) != nil {
			return
		}
	}
}
