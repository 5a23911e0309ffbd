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

// load describes what bench produce sends.
type load struct {
	extent
	topics      []topicName
	timeout     time.Duration // limit for one call
	connections int
	inFlight    int
	size        config.Size
	rate        float64 // 0: no limit
	stream      bool
}

func (l *load) validate() error {
	switch {
	case l.inFlight < 1 || l.connections < 1 || l.rate < 0 || l.time < 0:
		return cli.Usagef("-in-flight and -connections must be at least 1, and -rate and -for must not be negative")
	case l.size < 0 || l.size > config.MaxRecordSize:
		return cli.Usagef("-size %d: a record has at most %d bytes", l.size, config.MaxRecordSize)
	}
	return nil
}

// turns decides which record is sent next and when it is due.
type turns struct {
	load  *load
	start time.Time
	taken atomic.Uint64
	calls atomic.Uint64 // chooses the topic of a single call
}

// next blocks until the next record is due, and returns the time from which its duration counts.
// It returns false if there are no more records.
func (t *turns) next(ctx context.Context) (time.Time, bool) {
	i := t.taken.Add(1) - 1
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
func (l *load) produce(ctx context.Context, conns []*client.Client, m *measure) {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	value := make([]byte, l.size)
	_, _ = rand.Read(value) // never fails; random data is the worst case for compression
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	for i, b := range value { // use letters, since people may look at the records in the log
		value[i] = letters[int(b)%len(letters)]
	}
	record := &logv1.Record{Value: value}
	t := &turns{load: l, start: time.Now()}
	if l.stream {
		spreadStreams(conns, l.topics, func(topic *client.Topic) { l.sendStream(ctx, topic, record, t, m) })
		return
	}
	spread(l.inFlight, func(i int) { l.sendCalls(ctx, conns[i%len(conns)], record, t, m) })
}

// sendCalls sends records in single calls, one after the other.
func (l *load) sendCalls(ctx context.Context, c *client.Client, record *logv1.Record, t *turns, m *measure) {
	for {
		since, ok := t.next(ctx)
		if !ok || m.isHopeless() {
			return
		}
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.timeout)
		topic := l.topics[(t.calls.Add(1)-1)%uint64(len(l.topics))]
		_, err := topic.on(c).Produce(call, record)
		cancel()
		m.done(since, len(record.GetValue()), err)
	}
}

// sendStream sends records on one stream. The streams divide the limit of records in flight equally.
func (l *load) sendStream(ctx context.Context, topic *client.Topic, record *logv1.Record, t *turns, m *measure) {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stream, err := topic.ProduceStream(sending)
	if err != nil {
		m.done(time.Now(), 0, err)
		return
	}
	waiting := make(chan time.Time, max(1, l.inFlight/max(l.connections, len(l.topics)))) // the start times of the records in flight, in order; its capacity is the window
	ended := make(chan struct{})
	go func() { // receives the answers; sendStream waits for it
		defer close(ended)
		for {
			_, err := stream.Recv()
			if errors.Is(err, io.EOF) && len(waiting) == 0 {
				return
			}
			if err != nil {
				m.done(time.Now(), 0, err)
				return
			}
			m.done(<-waiting, len(record.GetValue()), nil)
		}
	}()
	l.fill(ctx, stream, record, t, waiting, ended)
	_ = stream.CloseSend() // the receiver reports a broken stream
	<-ended
}

// fill sends until there are no more records or the receiver has ended.
func (l *load) fill(ctx context.Context, stream *client.ProduceStream, record *logv1.Record, t *turns, waiting chan<- time.Time, ended <-chan struct{}) {
	for {
		since, ok := t.next(ctx)
		if !ok {
			return
		}
		select {
		case waiting <- since:
		case <-ended:
			return
		}
		if stream.Send(record) != nil {
			return
		}
	}
}
