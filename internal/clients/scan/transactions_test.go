package scan

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// The topic has the offsets 0 to 5, and offset 2 is open.
func TestARangeBeyondAnOpenRecordWaitsAndThenSaysWhy(t *testing.T) {
	at := func(offset uint64) *syntax.Start { return &syntax.Start{Exact: true, Offset: offset} }
	for name, c := range map[string]struct {
		query        Query
		early, whole []uint64 // while the transaction stays open, and if it ends soon
	}{
		"up to the end":  {Query{}, []uint64{0, 1}, []uint64{0, 1}},
		"from behind it": {Query{From: *at(3)}, nil, []uint64{3, 4, 5}},
		"across it":      {Query{Until: at(4)}, []uint64{0, 1}, []uint64{0, 1, 2, 3}},
		"newest first":   {Query{Until: at(4), Newest: true}, nil, []uint64{3, 2, 1, 0}},
	} {
		for _, openFor := range []time.Duration{time.Second, time.Hour} {
			t.Run(fmt.Sprint(name, " ", openFor), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					end := time.Now().Add(openFor)
					topic := newTopic(0, 6)
					topic.stable = func() *uint64 {
						if time.Now().Before(end) {
							return new(uint64(2))
						}
						return nil
					}
					s, err := Open(t.Context(), topic, c.query)
					require.NoError(t, err)
					var got []uint64
					err = s.Read(t.Context(), Page{}, func(response []byte) error {
						next, _ := offsetAfter(response)
						got = append(got, next-1)
						return nil
					})
					if openFor < transactionWait || slices.Equal(c.early, c.whole) {
						require.NoError(t, err)
						require.Equal(t, c.whole, got)
						return
					}
					require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(err))
					require.ErrorContains(t, err, "offset 2 belongs to a Kafka transaction")
					require.Equal(t, c.early, got)
				})
			})
		}
	}
}
