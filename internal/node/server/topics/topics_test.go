package topics

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// corruptIndex is a log of one record, whose index is corrupt until a certain time.
type corruptIndex struct {
	catalog.Log
	repaired time.Time
}

func (corruptIndex) Visible() uint64         { return 1 }
func (corruptIndex) Lowest() uint64          { return 0 }
func (corruptIndex) BytesBelow(uint64) int64 { return 0 }

func (d corruptIndex) SeekChain(commitlog.Chain, uint64) (offset, bytes uint64, err error) {
	if time.Now().Before(d.repaired) {
		err = new(commitlog.CorruptError)
	}
	return 0, 0, err
}

func TestADescriptionOfATopicWaitsForTheRepairOfTheIndex(t *testing.T) {
	m := machine.New()
	orders := entry.Batch{Count: 1, Parts: []record.Part{{Topic: "orders", Count: 1, Records: record.AppendToBatch(nil, nil)}}}
	for i, data := range [][]byte{entry.SetLimits(entry.Limits{Max: 1}), entry.AppendParts(entry.BeginData(nil, 1), &orders)} {
		_, err := m.Apply(uint64(i+1), 1, false, data, new(machine.Result))
		require.NoError(t, err)
	}
	for name, tc := range map[string]struct {
		repair, deadline, takes time.Duration
		want                    error
	}{
		"an intact index":   {0, time.Hour, 0, nil},
		"a quick repair":    {3 * time.Second, time.Hour, 3 * time.Second, nil},
		"a slow repair":     {time.Minute, time.Hour, repairTimeout + repairPause, apierr.OutcomeUnknown{}},
		"an early deadline": {time.Minute, time.Second, time.Second, apierr.OutcomeUnknown{}},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				began := time.Now()
				s := &Service{Catalog: catalog.New(corruptIndex{repaired: began.Add(tc.repair)}), Protected: func() entry.Patterns { return nil }}
				s.Catalog.Load(m)
				ctx, cancel := context.WithTimeout(t.Context(), tc.deadline)
				defer cancel()
				topic, err := s.describeChanged(ctx, "orders")
				require.ErrorIs(t, err, tc.want)
				require.Equal(t, err == nil, topic.GetNext() == 1)
				require.InDelta(t, tc.takes, time.Since(began), float64(repairPause))
			})
		})
	}
}
