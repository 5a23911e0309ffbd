package adminpage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func rowText(r adminpage.Row) string {
	var cells []string
	for _, c := range r.Cells {
		cells = append(cells, c.Text)
	}
	return strings.Join(cells, "|")
}

func TestTopicsAreShownByLastWrite(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var listed, measured atomic.Uint64
		topics := adminpage.NewTopics(func(context.Context) (all []adminpage.Topic, _ error) {
			n, now := listed.Add(1), time.Now()
			for i := range 1000 {
				all = append(all, adminpage.Topic{ID: uint64(100 + i), Name: fmt.Sprint("idle", i)})
			}
			return append(all,
				adminpage.Topic{ID: 10 + n, Name: "recreated", Next: n, LastWrite: now.Add(-time.Minute).UnixNano()},
				adminpage.Topic{ID: 2, Name: "orders", Next: 10 * n, LastWrite: now.Add(time.Second).UnixNano(), Config: record.TopicConfig{RetainAge: time.Hour, Keys: record.KeysNewest}}), nil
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
			rows := topics.Tables()[0].Rows
			require.Len(t, rows, 20)
			require.Equal(t, "orders|0s ago|–|3|10|100 B|2.0 KiB|1h0m0s, keys: newest", rowText(rows[0]))
		}
		require.EqualValues(t, 20, measured.Load(), "viewers share a listing, which measures only its rows")

		time.Sleep(3 * time.Second)
		rows := topics.Tables()[0].Rows
		require.Equal(t, "orders|0s ago|5.0|3|20|100 B|2.0 KiB|1h0m0s, keys: newest", rowText(rows[0]))
		require.Equal(t, "recreated|1m0s ago|–|–|2|–|–|–", rowText(rows[1]))
		require.Equal(t, "idle0|never|0.0|–|0|–|–|–", rowText(rows[2]))

		time.Sleep(time.Hour)
		require.Equal(t, "orders|0s ago|–|3|40|100 B|2.0 KiB|1h0m0s, keys: newest", rowText(topics.Tables()[0].Rows[0]))
	})
}

func TestAListingThatHangsDoesNotHoldThePage(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		topics := adminpage.NewTopics(func(ctx context.Context) ([]adminpage.Topic, error) {
			<-ctx.Done()
			return nil, errors.New("no leader")
		}, nil)
		go func() { _ = topics.Run(t.Context()) }()
		require.Contains(t, topics.Tables()[0].Empty, "has not arrived yet")
		time.Sleep(6 * time.Second)
		table := topics.Tables()[0]
		require.Equal(t, "The topics cannot be listed: no leader", table.Empty)
		require.NotNil(t, table.Rows, "the page's script cannot iterate over null")
	})
}

func TestConsumersAreShownByTheAgeOfTheirLag(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var listed int
		topics := adminpage.NewTopics(func(context.Context) ([]adminpage.Topic, error) { return nil, nil }, nil)
		topics.ShowConsumers(func(context.Context) ([]adminpage.Consumer, error) {
			listed++
			if listed > 1 {
				return nil, errors.New("no leader")
			}
			return append(make([]adminpage.Consumer, 30),
				adminpage.Consumer{Topic: "a", Name: "c", Lag: 9, Held: 2, Age: time.Minute},
				adminpage.Consumer{Topic: "b", Name: "q", Queue: true, Paused: true, Lag: 1, Age: time.Hour, Dead: 2, Skipped: 3,
					Jobs: &adminpage.Jobs{Ready: 4, Scheduled: 5, Delayed: 6, Blocked: 7, Dead: 8}}), nil
		})
		go func() { _ = topics.Run(t.Context()) }()
		rows := topics.Tables()[1].Rows
		require.Len(t, rows, 20)
		require.Equal(t, "q|b|paused queue|1|1h0m0s (behind)|4|5|6|7|–|–|8|2|3", rowText(rows[0]))
		require.Equal(t, "c|a|cursor|9 (and 2 held)|1m0s|–|–|–|–|–|–|–|–|–", rowText(rows[1]))
		time.Sleep(time.Hour)
		require.Contains(t, topics.Tables()[1].Empty, "cannot be listed: no leader")
	})
}
