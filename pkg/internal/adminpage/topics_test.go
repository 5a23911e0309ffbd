package adminpage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/internal/adminpage"
)

func rowText(r adminpage.Row) string {
	var cells []string
	for _, c := range r.Cells {
		cells = append(cells, c.Text)
	}
	return strings.Join(cells, "|")
}

func TestTopicsAreShownByLastWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var listed, measured atomic.Uint64
		topics := adminpage.NewTopics(func(context.Context) (all []adminpage.Topic, _ error) {
			n, now := listed.Add(1), time.Now()
			for i := range 1000 {
				all = append(all, adminpage.Topic{ID: uint64(100 + i), Name: fmt.Sprint("idle", i)})
			}
			return append(all,
				adminpage.Topic{ID: 10 + n, Name: "recreated", Next: n, LastWrite: now.Add(-time.Minute).UnixNano()},
				adminpage.Topic{ID: 2, Name: "orders", Next: 10 * n, LastWrite: now.Add(time.Second).UnixNano(), Age: time.Hour}), nil
		}, func(topic *adminpage.Topic) error {
			measured.Add(1)
			if topic.Name != "orders" {
				return errors.New("damaged")
			}
			topic.Lowest, topic.Bytes, topic.Held = 3, 100, 2048
			return nil
		})
		go func() { _ = topics.Run(t.Context()) }()
		time.Sleep(time.Hour)
		require.Zero(t, listed.Load(), "the page has no viewer")

		for range 5 {
			rows := topics.Table().Rows
			require.Len(t, rows, 20)
			require.Equal(t, "orders|0s ago|–|3|10|100 B|2.0 KiB|1h0m0s", rowText(rows[0]))
		}
		require.EqualValues(t, 20, measured.Load(), "viewers share a listing, which measures only its rows")

		time.Sleep(3 * time.Second)
		rows := topics.Table().Rows
		require.Equal(t, "orders|0s ago|5.0|3|20|100 B|2.0 KiB|1h0m0s", rowText(rows[0]))
		require.Equal(t, "recreated|1m0s ago|–|–|2|–|–|–", rowText(rows[1]))
		require.Equal(t, "idle0|never|0.0|–|0|–|–|–", rowText(rows[2]))

		time.Sleep(time.Hour)
		require.Equal(t, "orders|0s ago|–|3|40|100 B|2.0 KiB|1h0m0s", rowText(topics.Table().Rows[0]))
	})
}

func TestAListingThatHangsDoesNotHoldThePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topics := adminpage.NewTopics(func(ctx context.Context) ([]adminpage.Topic, error) {
			<-ctx.Done()
			return nil, errors.New("no leader")
		}, nil)
		go func() { _ = topics.Run(t.Context()) }()
		require.Contains(t, topics.Table().Empty, "has not arrived yet")
		time.Sleep(6 * time.Second)
		table := topics.Table()
		require.Equal(t, "The topics cannot be listed: no leader", table.Empty)
		require.NotNil(t, table.Rows, "the script cannot walk null")
	})
}
