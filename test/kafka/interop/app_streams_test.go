package interop_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	pages   = 11
	windows = 5
)

// pageViews returns the feed of page views. It notes in want the counts that each key must get.
func (a *appTest) pageViews(want map[string][]string) func(input int) error {
	firstWindow := time.Now().Add(-windows * time.Minute).Truncate(time.Minute)
	return a.feeder(func(i int) *kgo.Record {
		page := fmt.Sprint("page", i%pages)
		window := firstWindow.Add(time.Duration(i%windows) * time.Minute)
		key := fmt.Sprint(page, "@", window.UnixMilli())
		want[key] = append(want[key], strconv.Itoa(len(want[key])+1))
		return &kgo.Record{Value: []byte(page), Timestamp: window.Add(time.Duration(i%60) * time.Second)}
	})
}

// checkStreams runs the application twice, each time with an empty state folder. Both runs count in the same windows,
// so the second one's counts are right only if it has restored the store from the compacted changelog.
func checkStreams(a *appTest) {
	want := map[string][]string{}
	a.create("")
	out := a.create("-out")
	feed := a.pageViews(want)
	for _, broker := range a.sidecars {
		streams := a.launchJava("streams", "PageViews", broker, topic(a.t), a.t.TempDir(), "at_least_once")
		a.feedThroughFailover(out, feed)
		a.awaitCommits()
		a.awaitCount("Streams trims its repartition topic", a.inputs, func() int { return a.trimmed("-views-repartition") })
		a.stop(streams, syscall.SIGTERM)
		out.requireHistories(want, func(count []byte) string { return string(count) })
		require.Equal(a.t, pages*windows, a.compact("-views-changelog").count())
	}
}

// trimmed returns the sum of the first offsets of a topic's partitions.
func (a *appTest) trimmed(suffix string) (sum int) {
	for partition := range appPartitions {
		var described struct {
			Lowest int `json:"lowest_offset"`
		}
		require.NoError(a.t, json.Unmarshal(a.call(a.t, http.MethodGet, fmt.Sprint(suffix, ":", partition), nil), &described))
		sum += described.Lowest
	}
	return sum
}
