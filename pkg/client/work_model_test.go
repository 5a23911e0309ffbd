package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	wire "github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// model is a queue with five attempts, whose due and fresh jobs take turns as on a leader. Its leases never expire.
type model struct {
	*fixture
	pools                   sync.WaitGroup
	size, fresh, done, dead uint64
	failures                map[uint64]uint32
	delayed                 []delayedJob // by time
	held                    map[string][]*logv1.Delivery
	finished                map[string]bool
	isFreshTurn             bool
	acks, loseEvery         int
}

type delayedJob struct {
	offset uint64
	due    time.Time
}

func withModel(t *testing.T, size uint64, test func(*model)) {
	withFixture(t, func(s *fixture) {
		m := &model{fixture: s, size: size, failures: map[uint64]uint32{}, held: map[string][]*logv1.Delivery{}, finished: map[string]bool{}}
		defer m.pools.Wait()
		defer s.stop()
		test(m)
	})
}

// pool starts workers, whose jobs take the given time.
func (m *model) pool(workers int, takes time.Duration, isGood func(offset uint64) bool) {
	m.pools.Go(func() {
		_ = m.client.Topic("t").Queue("q").Work(m.ctx, client.WorkOptions{Workers: workers}, func(_ context.Context, d *logv1.Delivery) error {
			time.Sleep(takes)
			if !isGood(d.GetRecord().GetOffset()) {
				return errors.New("failed")
			}
			return nil
		})
	})
}

// serveUntil returns the time that has passed.
func (m *model) serveUntil(isOver func() bool) time.Duration {
	began := time.Now()
	for !isOver() {
		require.Less(m, time.Since(began), 2*time.Hour)
		c := <-m.calls
		res, latency := m.respond(c.req), time.Millisecond
		if r, ok := res.(*logv1.ReceiveResponse); ok && len(r.GetDeliveries()) == 0 {
			latency = time.Second
		}
		time.AfterFunc(latency, func() { c.response <- res })
	}
	return time.Since(began)
}

func (m *model) isDrained() bool { return m.done+m.dead == m.size }

func (m *model) respond(req any) any {
	switch req := req.(type) {
	case *logv1.ReceiveRequest:
		return &logv1.ReceiveResponse{Deliveries: m.lease(req.GetWorker(), max(req.GetMaxRecords(), 1))}
	case *logv1.AckRequest:
		require.LessOrEqual(m, len(req.GetReceipts()), 500)
		res := &logv1.AckResponse{Deliveries: m.lease(req.GetWorker(), req.GetNextRecords())}
		for _, receipt := range req.GetReceipts() {
			m.finished[receipt], res.Results = true, append(res.Results, ackOK)
		}
		m.done = uint64(len(m.finished))
		m.acks++
		if m.loseEvery > 0 && m.acks%m.loseEvery == 0 {
			return errUnavailable
		}
		return res
	case *logv1.RetryRequest:
		offset, _ := strconv.ParseUint(req.GetReceipts()[0], 10, 64)
		m.failures[offset]++
		if m.failures[offset] == 5 {
			m.dead++
		} else {
			m.delayed = append(m.delayed, delayedJob{offset, time.Now().Add(wire.QueueConfig{}.RetryDelay(int(m.failures[offset])))})
			slices.SortFunc(m.delayed, func(a, b delayedJob) int { return a.due.Compare(b.due) })
		}
		return &logv1.AckResponse{}
	case *logv1.ListTopicsRequest:
		return &logv1.ListTopicsResponse{Topics: []*logv1.Topic{{Name: "t", Next: m.size}}}
	}
	return &logv1.ListQueuesResponse{Queues: []*logv1.Queue{{Lag: m.size - m.done - m.dead, Dead: m.dead, Settings: &logv1.QueueSettings{MaxAttempts: new(uint32(5))}}}}
}

func (m *model) lease(worker string, n uint32) []*logv1.Delivery {
	if held := m.held[worker]; held != nil {
		return held[:min(int(n), len(held))]
	}
	for range n {
		offset, isDue := m.fresh, len(m.delayed) > 0 && !m.delayed[0].due.After(time.Now())
		m.isFreshTurn = isDue && (!m.isFreshTurn || m.fresh == m.size)
		switch {
		case m.isFreshTurn:
			offset, m.delayed = m.delayed[0].offset, m.delayed[1:]
		case m.fresh == m.size:
			continue
		default:
			m.fresh++
		}
		m.held[worker] = append(m.held[worker], &logv1.Delivery{
			Record: &logv1.Record{Offset: offset}, Receipt: strconv.FormatUint(offset, 10), Attempt: m.failures[offset] + 1, LeaseMs: 30000,
		})
	}
	return m.held[worker]
}

func TestABrokenPoolLeavesTheJobsToAHealthyOne(t *testing.T) {
	for _, workers := range []int{1, 32} {
		for _, takes := range []time.Duration{100 * time.Millisecond, time.Second, 3 * time.Second} {
			t.Run(fmt.Sprint(workers, " beside ", takes), func(t *testing.T) {
				withModel(t, 60, func(m *model) {
					m.pool(1, takes, func(uint64) bool { return true })
					m.pool(workers, 0, func(uint64) bool { return false })
					m.serveUntil(m.isDrained)
					require.LessOrEqual(m, m.dead, uint64(1))
				})
			})
		}
	}
}

func TestHealthyPoolsGetThroughARunOfBadJobs(t *testing.T) {
	for _, pools := range []int{1, 3} {
		withModel(t, 2100, func(m *model) {
			for range pools {
				m.pool(8, time.Millisecond, func(offset uint64) bool { return offset >= 2000 })
			}
			require.Less(m, m.serveUntil(func() bool { return m.done == 100 }), 10*time.Second)
		})
	}
}

func TestARepairedPoolRegainsItsRate(t *testing.T) {
	withModel(t, 1000, func(m *model) {
		repaired := time.Now().Add(3 * time.Minute)
		m.pool(1, time.Second, func(uint64) bool { return true })
		m.pool(8, 0, func(uint64) bool { return time.Now().After(repaired) })
		require.Less(m, m.serveUntil(m.isDrained), 3*time.Minute+35*time.Second)
	})
}

func TestWorkersShareAcksAndRecoverLostResponses(t *testing.T) {
	for _, workers := range []int{64, 700} {
		withModel(t, 3000, func(m *model) {
			var runs atomic.Uint64
			m.loseEvery = 7
			next := func() time.Duration { return time.Until(time.Now().Truncate(time.Second).Add(time.Second)) }
			m.pool(workers, 0, func(uint64) bool { time.Sleep(next()); runs.Add(1); return true }) // all finish at once
			m.serveUntil(m.isDrained)
			require.Equal(m, m.size, runs.Load())
			require.Less(m, m.acks, 600)
		})
	}
}
