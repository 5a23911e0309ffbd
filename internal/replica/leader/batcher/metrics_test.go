package batcher

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestABatchWithPartsCountsAsAcceptedOnlyIfItAppends(t *testing.T) {
	for _, c := range []struct {
		parts []machine.Verdict
		want  string
	}{
		{[]machine.Verdict{machine.Duplicate}, "duplicate"},
		{[]machine.Verdict{machine.Sealed}, "refused"},
		{[]machine.Verdict{machine.Duplicate, machine.Refused}, "duplicate"},
		{[]machine.Verdict{machine.Duplicate, machine.Accepted, machine.Mirrored}, "accepted"},
	} {
		p, o := &PendingBatch{done: make(chan struct{})}, machine.Outcome{Verdict: machine.Accepted}
		for _, v := range c.parts {
			p.batch.Parts = append(p.batch.Parts, record.Part{Topic: record.DefaultTopic, Count: 1})
			o.Parts = append(o.Parts, machine.PartOutcome{Verdict: v})
		}
		p.decide(o, 0, 1)
		reg := prometheus.NewRegistry()
		NewMetrics(reg).count(&proposal{waiting: []*PendingBatch{p}})
		require.EqualValues(t, 1, testutil.Metrics(t, reg)["logd_replica_batches_total "+c.want], "%v", c.parts)
	}
}
