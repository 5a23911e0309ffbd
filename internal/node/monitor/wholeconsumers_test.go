package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func describe(consumers []*wholeConsumer) (rows []string) {
	for _, c := range consumers {
		rows = append(rows, fmt.Sprintf("%s/%s in %d: %d and %d held, %s", c.Topic, c.Name, len(c.partitions), c.Records, c.Held, c.Age.Round(time.Second)))
	}
	return rows
}

func TestPartitionsAreSummedBeforeTheSeriesAreCapped(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var e fakeCatalog
		for i := range 2 * maxNamed {
			e.add(record.RowName("a", i), "late", false, 200+record.Offset(i))
			e.add(record.RowName("a", i), "quick", false, 999)
		}
		e.add("a:7", "mail", true, 990).Paused = true
		e.add("a:8", "mail", true, 980).Dead = 2
		e.add("z", "single", false, 995)
		v := e.surveyor().survey()
		want := []string{
			"a/late in 100: 75050 and 0 held, 13m20s", "a/mail in 2: 30 and 0 held, 20s", "z/single in 1: 5 and 0 held, 5s", "a/quick in 100: 100 and 0 held, 1s",
		}
		require.Equal(t, want, describe(v.oldest))
		require.ElementsMatch(t, want, describe(v.named))
		require.Equal(t, []int{3, 1, 1}, []int{v.cursors, v.queues, v.oldest[1].paused})
		require.Equal(t, []uint64{75050, 2}, []uint64{v.maxLag, v.oldest[1].dead})
	})
}

func TestThePartitionsOfOneTopicHideNoOtherLateConsumer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var e fakeCatalog
		for i := range 2 * maxNamed {
			e.add(record.RowName("a", i), "stuck", false, 100)
			e.add("b", fmt.Sprint("idle", i), false, 1000)
		}
		e.add("z:3", "first", false, 200)
		e.add("z:3", "second", false, 300)
		require.Equal(t, []string{"z/first in 1: 800 and 0 held, 13m20s", "z/second in 1: 700 and 0 held, 11m40s"}, describe(e.surveyor().survey().named[1:3]))
	})
}
