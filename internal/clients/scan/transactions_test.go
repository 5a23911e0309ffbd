package scan

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// The topic has the offsets 0 to 5, and offset 2 is open.
func TestARangeBeyondAnOpenRecordWaitsAndThenSaysWhy(t *testing.T) {
	for name, c := range map[string]struct {
		query        Query
		rangeEnd     uint64
		early, whole []uint64 // while the transaction stays open, and if it ends soon
	}{
		"up to the end":                    {Query{}, 5, []uint64{0, 1}, []uint64{0, 1, 2, 3, 4}},
		"from the end":                     {Query{Newest: true}, 5, nil, []uint64{4, 3, 2, 1, 0}},
		"up to a later time":               {Query{Until: second(99)}, 5, []uint64{0, 1}, []uint64{0, 1, 2, 3, 4}},
		"from behind it":                   {Query{From: *offset(3)}, 6, nil, []uint64{3, 4, 5}},
		"from latest":                      {Query{From: syntax.Start{FromEnd: true}}, 6, nil, nil},
		"only open ones follow":            {Query{}, 2, []uint64{0, 1}, []uint64{0, 1}},
		"from a time among only open ones": {Query{From: *second(4)}, 2, nil, nil},
		"across it":                        {Query{Until: offset(4)}, 2, []uint64{0, 1}, []uint64{0, 1, 2, 3}},
		"newest first":                     {Query{Until: offset(4), Newest: true}, 2, nil, []uint64{3, 2, 1, 0}},
	} {
		for _, openFor := range []time.Duration{time.Second, time.Hour} {
			t.Run(fmt.Sprint(name, " ", openFor), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					end := time.Now().Add(openFor)
					topic := newTopic(0, 6)
					topic.describeOpen = func(o *logv1.TopicOffsetsResponse) {
						if time.Now().Before(end) {
							o.Stable = new(uint64(2))
							o.StableCause = "till holds it"
							o.RangeEnd = &c.rangeEnd
						}
					}
					got, err := read(t, open(t, topic, c.query), Page{})
					if openFor < transactionWait || slices.Equal(c.early, c.whole) {
						require.NoError(t, err)
						require.Equal(t, c.whole, got)
						return
					}
					require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(err))
					require.ErrorContains(t, err, "till holds it")
					require.Equal(t, c.early, got)
				})
			})
		}
	}
}

// Every three seconds, the oldest transaction ends and the topic gets a record. So the last four offsets always wait.
func TestARangeEndsThoughSomeTransactionIsAlwaysOpen(t *testing.T) {
	for _, isNewest := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			began := time.Now()
			topic := newTopic(0, 6)
			topic.describeOpen = func(o *logv1.TopicOffsetsResponse) {
				o.Next += uint64(time.Since(began) / (3 * time.Second))
				o.Stable = new(o.GetNext() - 4)
				o.RangeEnd = new(o.GetNext())
			}
			got, err := read(t, open(t, topic, Query{Newest: isNewest}), Page{})
			require.NoError(t, err)
			require.ElementsMatch(t, []uint64{0, 1, 2, 3, 4, 5}, got)
		})
	}
}
