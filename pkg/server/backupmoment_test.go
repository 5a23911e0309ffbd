package server_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/replica/export"
)

// A backup captures topics and cursors at the same moment. If it held an output whose input it lists as unfinished, a
// worker would produce that output again after a restore.
func TestABackupHasAsManyOutputsAsFinishedInputs(t *testing.T) {
	const inputs = 500
	r := startTopics(t, backupPolicy+"p, alice, *, consume\n")
	values := []string{"orders"}
	for i := range inputs {
		values = append(values, fmt.Sprint(i))
	}
	call(r.alice.ProduceBatch(r.ctx, batchOf(values))).ok(t)
	for i := range 500 { // idle cursors make planning take longer
		call(r.root.RewindCursor(r.ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: fmt.Sprint("idle", i)})).ok(t)
	}
	r.rewind(0).ok(t)
	worker, working := errgroup.WithContext(r.ctx)
	worker.Go(func() error {
		for range inputs {
			in, err := r.alice.Consume(working, billing(""))
			if err != nil {
				return err
			}
			out := batchOf([]string{"invoices", "x"})
			out.Done = in.Done
			if _, err := r.alice.ProduceBatch(working, out); err != nil {
				return err
			}
		}
		return nil
	})
	defer func() { require.NoError(t, worker.Wait()) }()
	keeper := r.backupClient()
	for outputs := uint64(0); outputs < inputs && working.Err() == nil; {
		plan := call(keeper.PlanBackup(r.ctx, &nodev1.PlanBackupRequest{})).ok(t)
		if len(plan.Topics) == 3 {
			outputs = plan.Topics[1].Next
		}
		require.EqualValues(t, outputs, call(export.ParseConsumer(plan.Consumers[0])).ok(t).Next)
	}
}
