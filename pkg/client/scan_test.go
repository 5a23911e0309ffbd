package client_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestScanOfImportedHistory(t *testing.T) {
	t.Parallel()
	c := clustertest.Dial(t, clustertest.Start(t))
	year := func(y int) time.Time { return time.Date(y, 1, 1, 0, 0, 0, 0, time.UTC) }
	for _, topic := range []*client.Topic{c.Topic("history"), c.Log()} {
		// The records need two windows. The last one gets the leader's time.
		for _, timestamp := range []int64{year(2003).UnixNano(), year(1960).UnixNano(), year(2001).UnixNano(), year(2002).UnixNano(), 0} {
			_, err := topic.ProduceOnce(t.Context(), rand.Text(), &logv1.Record{Value: make([]byte, 1e6), Timestamp: timestamp})
			require.NoError(t, err)
		}
		for r, want := range map[client.Range][]uint64{
			{}:                  {0, 1, 2, 3, 4},
			{NewestFirst: true}: {4, 3, 2, 1, 0},

			{From: client.BeforeEnd(2), Until: client.AtOffset(99)}:  {3, 4},
			{Until: client.AtOffset(3), NewestFirst: true, Limit: 2}: {2, 1},
			{Until: client.AtOffset(0)}:                              nil,
			{Until: client.AtTime(year(2010))}:                       nil,
			{TimeUntil: year(2002)}:                                  {1, 2},
			{TimeFrom: year(2002), NewestFirst: true}:                {4, 3, 0},
		} {
			var got []uint64
			require.NoError(t, topic.Scan(t.Context(), r, func(r *logv1.Record) error {
				got = append(got, r.GetOffset())
				return nil
			}))
			require.Equal(t, want, got, "%+v", r)
		}
		require.Equal(t, apierr.ReasonOutOfRange, apierr.ReasonOf(topic.Scan(t.Context(), client.Range{From: client.AtOffset(6)}, nil)))
	}
	require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(c.Topic("history").WithID(12345).Scan(t.Context(), client.Range{}, nil)))
}
