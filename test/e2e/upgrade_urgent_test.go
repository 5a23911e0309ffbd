package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const (
	urgentTopic      = "urgent" // it has keys and partitions
	urgentPartitions = 3
	periodicTopic    = "periodic"
	urgentQueue      = "work" // in both topics
)

// urgentLoad adds unique jobs with priorities to a topic with partitions, beside a periodic queue. Each proxy has a producer
// and workers, which finish, release, retry or abandon their jobs at random.
type urgentLoad struct {
	w                   *world
	stopProducers, stop func()

	mu       sync.Mutex      // guards all below
	added    map[string]bool // by key
	finished map[string]bool // by key
	ticks    int             // deliveries of the periodic queue
}

func (w *world) startUrgentLoad() *urgentLoad {
	w.admin(bin, "topic", "create", fmt.Sprint("-partitions=", urgentPartitions), "-keys=history", urgentTopic)
	w.admin(bin, "queue", "create", "-topic", urgentTopic, "-lease=1s", "-max-attempts=255", "-max-backoff=1ms", urgentQueue)
	w.createTopics(periodicTopic)
	w.admin(bin, "queue", "create", "-topic", periodicTopic, "-lease=1s", "-max-attempts=255", "-max-backoff=1ms", "-cron=@every 1s", urgentQueue)

	l := &urgentLoad{w: w, added: map[string]bool{}, finished: map[string]bool{}}
	var producers, workers sync.WaitGroup
	ctx, cancel := context.WithCancel(w.ctx)
	producing, stopProducing := context.WithCancel(ctx)
	l.stopProducers = func() { stopProducing(); producers.Wait() }
	l.stop = func() { cancel(); l.stopProducers(); workers.Wait() }
	w.t.Cleanup(l.stop)
	for _, p := range w.Proxy {
		c := w.clientOf(p)
		producers.Go(func() {
			for i := 0; producing.Err() == nil; i++ {
				l.add(ctx, c.Topic(fmt.Sprint(urgentTopic, ":", i%urgentPartitions)), fmt.Sprint(p.Name, "-", i))
				harness.Sleep(producing, 100*time.Millisecond)
			}
		})
		for _, topic := range []string{urgentTopic, periodicTopic} {
			workers.Go(func() {
				for ctx.Err() == nil {
					l.work(ctx, c.Topic(topic).Queue(urgentQueue))
				}
			})
		}
	}
	l.more()
	return l
}

// add appends a unique job, and requires that a second one for its key is refused.
func (l *urgentLoad) add(ctx context.Context, topic *client.Topic, key string) {
	job := client.NewJob{Record: &logv1.Record{Key: []byte(key)}, Unique: true, Priority: rand.IntN(10)}
	_, err := topic.Add(ctx, job)
	if ctx.Err() != nil || !assert.NoError(l.w.t, err, key) {
		return
	}
	l.mu.Lock()
	l.added[key] = true
	l.mu.Unlock()
	_, err = topic.Add(ctx, job)
	if ctx.Err() == nil {
		assert.Equal(l.w.t, apierr.ReasonConflict, apierr.ReasonOf(err), "%s: %v", key, err)
	}
}

// work handles one response of the queue.
func (l *urgentLoad) work(ctx context.Context, q *client.Queue) {
	deliveries, err := q.Receive(ctx, client.ReceiveOptions{Max: 10, Wait: time.Second})
	l.report(ctx, err)
	for _, d := range deliveries {
		switch rand.IntN(8) {
		case 0:
			_, err = q.Release(ctx, 0, d.GetReceipt())
		case 1:
			_, err = q.Retry(ctx, 10*time.Millisecond, "not yet", d.GetReceipt())
		case 2:
			continue // its lease ends
		default:
			l.noteFinished(string(d.GetRecord().GetKey()))
			_, err = q.Ack(ctx, d.GetReceipt())
		}
		l.report(ctx, err)
	}
}

func (l *urgentLoad) report(ctx context.Context, err error) {
	if ctx.Err() == nil && !assert.NoError(l.w.t, err) {
		harness.Sleep(ctx, time.Second)
	}
}

func (l *urgentLoad) noteFinished(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if key == "" {
		l.ticks++
	} else {
		l.finished[key] = true
	}
}

func (l *urgentLoad) counts() (added, finished, ticks int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.added), len(l.finished), l.ticks
}

// more waits until further jobs of both kinds are finished.
func (l *urgentLoad) more() {
	l.w.t.Helper()
	_, finishedBefore, ticksBefore := l.counts()
	l.w.until("the workers make progress", func() error {
		_, finished, ticks := l.counts()
		if finished < finishedBefore+20 || ticks == ticksBefore {
			return fmt.Errorf("they have finished %d more jobs and %d more ticks", finished-finishedBefore, ticks-ticksBefore)
		}
		return nil
	})
}

// finish requires that each job is stored once and gets finished, and that no tick was appended twice.
func (l *urgentLoad) finish() {
	w := l.w
	w.t.Helper()
	l.more()
	l.stopProducers()
	w.until("the workers finish all jobs", func() error {
		if added, finished, _ := l.counts(); finished < added {
			return fmt.Errorf("they have finished %d of %d", finished, added)
		}
		return nil
	})
	l.stop()
	require.Equal(w.t, l.added, l.finished)
	var stored uint64
	for partition := range urgentPartitions {
		stored += w.topicNextOffset("client", fmt.Sprint(urgentTopic, ":", partition))
	}
	require.EqualValues(w.t, len(l.added), stored)
	require.IsIncreasing(w.t, w.valuesOnAllNodes(periodicTopic), "a tick's value is its time")
}
