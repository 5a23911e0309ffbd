package e2e_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// A leader that has one follower left stays leader while 64 clients produce records near the size limit.
func TestLongBigRecordsWithANodeDown(t *testing.T) {
	suite.Join(t, "long")
	// Not parallel: it saturates the disk and the CPU.
	w := start(t)
	before := w.stats(w.leader())
	require.NoError(t, w.follower().Kill())
	var all sync.WaitGroup
	var produced atomic.Int64
	end := time.Now().Add(10 * time.Second)
	for range 64 {
		conn := w.naiveTo(w.proxy)
		all.Go(func() {
			big := &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 1<<20-8<<10)}}
			for time.Now().Before(end) {
				if _, err := logv1.NewLogClient(conn).Produce(w.ctx, big); err != nil {
					t.Error(err)
					return
				}
				produced.Add(1)
			}
		})
	}
	all.Wait()
	t.Log(produced.Load(), "records")
	after := w.stats(w.leader())
	require.Equal(t, before.GetTerm(), after.GetTerm(), "another leader was elected")
}
