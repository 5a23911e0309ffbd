package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestThePageHasOneRowForAllPartitions(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var e fakeCatalog
		for i := range 100 {
			e.add(record.RowName("a", i), "late", false, 200+record.Offset(i))
			e.add(record.RowName("a", i), "quick", false, 999)
		}
		e.add("a:7", "mail", true, 990).Paused = true
		e.add("z", "single", false, 995)
		var rows []string
		for _, c := range e.surveyor().survey().shown {
			rows = append(rows, fmt.Sprintf("%s/%s in %d: %d, %s, %t", c.Topic, c.Name, c.partitions, c.Records, c.Age.Round(time.Second), c.isPaused))
		}
		require.ElementsMatch(t, []string{
			"a/late in 100: 75050, 13m20s, false", "a/quick in 100: 100, 1s, false", "a/mail in 1: 10, 10s, true", "z/single in 1: 5, 5s, false",
		}, rows)
	})
}
