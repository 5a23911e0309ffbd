package monitor

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestEachLostJobIsReportedOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var e fakeCatalog
		var log bytes.Buffer
		w := &LossWatch{Catalog: ConsumerCatalog{&e, &e, &e}, Clock: time.Now, Logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
		checkAfter := func(d time.Duration) string {
			time.Sleep(d)
			log.Reset()
			w.check()
			return log.String()
		}
		for i := range maxNamed {
			e.add("a", fmt.Sprint("q", i), true, 500).Skipped = 7
		}
		e.add("b", "cursor", false, 0)
		q := e.add("b", "mail", true, 100)
		require.Empty(t, checkAfter(0))
		reads := e.reads
		require.Empty(t, checkAfter(time.Minute))
		require.Equal(t, reads, e.reads, "retention has not moved")

		e.deleted = 3
		require.Contains(t, checkAfter(time.Minute), `queue "mail" of topic "b" has lost 3 `)
		s := e.surveyor()
		s.LastLoss = w.LastLoss
		require.NotEmpty(t, filter(s.survey().named, func(c *wholeConsumer) bool { return !c.lastLoss.IsZero() }))
		e.deleted = 5
		require.Empty(t, checkAfter(10*time.Second))
		require.Contains(t, checkAfter(time.Minute), "has lost 2 ")

		q.Next = 105 // a check in the middle of a Skip
		require.Empty(t, checkAfter(time.Minute))
		q.Skipped = 5
		require.Empty(t, checkAfter(time.Minute))

		e.deleted, e.all = 401, e.all[:maxLossWarnings+1]
		for _, want := range []int{maxLossWarnings, 1, 0} {
			require.Equal(t, want, strings.Count(checkAfter(time.Minute), "has lost 1 "))
			e.changed = []string{} // a warning that was held back needs no further change
		}
		require.Len(t, w.queues, 1)
		require.Len(t, w.queues["a"], len(e.all))
	})
}
