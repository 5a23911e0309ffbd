package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// benchLoad describes what bench produce sends.
type benchLoad struct {
	benchLimit
	topics      []topicName
	timeout     time.Duration // limit for one call
	connections int
	inFlight    int
	size        config.Size
	rate        float64 // 0: no limit
	stream      bool
}

func (l *benchLoad) validate() error {
	switch {
	case l.inFlight < 1 || l.connections < 1 || l.rate < 0 || l.duration < 0:
		return cli.Usagef("-in-flight and -connections must be at least 1, and -rate and -for must not be negative")
	case l.size < 0 || l.size > config.MaxRecordSize:
		return cli.Usagef("-size %d: a record has at most %d bytes", l.size, config.MaxRecordSize)
	}
	return nil
}

// sendSchedule decides which record is sent next and when it is due.
type sendSchedule struct {
	load      *benchLoad
	start     time.Time
	scheduled atomic.Uint64
	calls     atomic.Uint64 // chooses the topic of a single call
}

// next blocks until the next record is due, and returns the time from which its duration counts.
// It returns false if there are no more records.
func (t *sendSchedule) next(ctx context.Context) (time.Time, bool) {
	i := t.scheduled.Add(1) - 1
	if t.load.records > 0 && i >= t.load.records {
		return time.Time{}, false
	}
	if t.load.rate == 0 {
		return time.Now(), ctx.Err() == nil
	}
	due := t.start.Add(time.Duration(float64(i) / t.load.rate * float64(time.Second)))
	return due, wait.Sleep(ctx, time.Until(due)) == nil && ctx.Err() == nil
}

// produce sends the load over the connections and counts each answer in m. It waits for the
// records in flight at the end.
func (l *benchLoad) produce(ctx context.Context, conns []*client.Client, m *benchStats) {
	ctx, cancel := l.withTimeLimit(ctx)
	defer cancel()
	value := make([]byte, l.size)
	_, _ = rand.Read(value) // never fails; random data is the worst case for compression
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	for i, b := range value { // use letters, since people may look at the records in the log
		value[i] = letters[int(b)%len(letters)]
	}
	record := &logv1.Record{Value: value}
	t := &sendSchedule{load: l, start: time.Now()}
	if l.stream {
		runStreams(conns, l.topics, func(topic *client.Topic) { l.sendStream(ctx, topic, record, t, m) })
		return
	}
	runConcurrently(l.inFlight, func(i int) { l.sendCalls(ctx, conns[i%len(conns)], record, t, m) })
}

// sendCalls sends records in single calls, one after the other.
func (l *benchLoad) sendCalls(ctx context.Context, c *client.Client, record *logv1.Record, t *sendSchedule, m *benchStats) {
	for {
		startTime, ok := t.next(ctx)
		if !ok || m.hasOnlyFailures() {
			return
		}
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.timeout)
		topic := l.topics[(t.calls.Add(1)-1)%uint64(len(l.topics))]
		_, err := topic.on(c).Produce(call, record)
		cancel()
		m.observe(startTime, len(record.GetValue()), err)
	}
}

// sendWindow limits the records in flight on one stream. Both channels have that limit as their capacity.
type sendWindow struct {
	slots      chan struct{}  // holds a value for each record that is in flight or about to be sent
	startTimes chan time.Time // the start times of the records in flight, in order
}

// sendStream sends records on one stream. The streams divide the limit of records in flight equally.
func (l *benchLoad) sendStream(ctx context.Context, topic *client.Topic, record *logv1.Record, t *sendSchedule, m *benchStats) {
	streamCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stream, err := topic.ProduceStream(streamCtx)
	if err != nil {
		m.observe(time.Now(), 0, err)
		return
	}
	size := max(1, l.inFlight/max(l.connections, len(l.topics)))
	window := sendWindow{slots: make(chan struct{}, size), startTimes: make(chan time.Time, size)}
	receiverDone := make(chan struct{})
	go func() { // receives the answers; sendStream waits for it
		defer close(receiverDone)
		for {
			_, err := stream.Recv()
			if errors.Is(err, io.EOF) && len(window.startTimes) == 0 {
				return
			}
			if err != nil {
				m.observe(time.Now(), 0, err)
				return
			}
			m.observe(<-window.startTimes, len(record.GetValue()), nil)
			<-window.slots
		}
	}()
	l.sendRecords(ctx, stream, record, t, window, receiverDone)
	_ = stream.CloseSend() // the receiver reports a broken stream
	<-receiverDone
}

// sendRecords sends until there are no more records or the receiver has ended.
func (l *benchLoad) sendRecords(ctx context.Context, stream *client.ProduceStream, record *logv1.Record, t *sendSchedule, window sendWindow, receiverDone <-chan struct{}) {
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
