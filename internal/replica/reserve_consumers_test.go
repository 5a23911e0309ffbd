package replica_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// Consumers keep finishing records while all disks are below their reserve. Only a dead letter has to wait.
func TestConsumersGoOnWhileDisksAreLow(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		for i, text := range numbered(0, 3) {
			d.produce([16]byte{1}, uint64(i), text)
		}
		setFree := func(bytes int64) {
			for _, n := range d.up() {
				d.setFree(n, bytes)
			}
			time.Sleep(5 * time.Second) // a leader may hand over before it knows that all disks are low
		}
		setFree(diskReserve / 3) // with the open segment, less than half of the reserve
		for _, n := range d.up() {
			require.NoError(t, n.r.SpendLastRecords())
		}
		d.requireRefused(d.up()...)
		ctx, consumers := t.Context(), d.leader().r.Consumers()

		cursor := record.Consumer{Topic: record.DefaultTopic, Name: "billing"}
		next := func(done string) string {
			step, err := consumers.Next(ctx, dispatch.Caller{}, dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: cursor}, Done: done})
			require.NoError(t, err)
			return step.Done.Token()
		}
		require.NoError(t, consumers.Commit(ctx, catalog.CursorScope{Consumer: cursor}, next("")))
		next(next(""))

		queue := record.Consumer{Topic: record.DefaultTopic, Name: "mail", Queue: true}
		ack := func(action dispatch.Action) error {
			got, _, err := consumers.Receive(ctx, dispatch.Caller{}, queue, dispatch.ReceiveRequest{Wait: time.Minute})
			require.NoError(t, err)
			require.Len(t, got, 1)
			verdicts, _, err := consumers.Ack(ctx, queue, dispatch.Ack{Receipts: []string{got[0].Receipt.Token()}, Action: action})
			if err == nil {
				require.Equal(t, []machine.Verdict{machine.Accepted}, verdicts)
			}
			return err
		}
		for _, action := range []dispatch.Action{dispatch.Done, dispatch.Retry, dispatch.Done} {
			require.NoError(t, ack(action))
		}
		require.ErrorAs(t, ack(dispatch.GiveUp), new(*replica.DiskLowError))
		for _, n := range d.up() {
			d.eventually(func() bool {
				all := n.r.Topics().Consumers.List()
				return len(all) == 2 && all[0].FirstOpen() == 2 && all[1].FirstOpen() == 2
			}, "%s has both consumers at the last record", n.id)
		}

		// A consumer that repeats a call for ever still leaves a segment and an eighth of the reserve free.
		receipts := slices.Repeat([]string{(&record.Mark{Consumer: queue}).Token()}, 500)
		for {
			synctest.Wait() // let the node check its disk: this small reserve lasts only a few calls
			_, _, err := consumers.Ack(ctx, queue, dispatch.Ack{Receipts: receipts})
			if !errors.As(err, new(*dispatch.RefusedError)) {
				require.ErrorAs(t, err, new(*replica.DiskLowError))
				break
			}
		}
		require.Greater(t, d.leader().r.Stats().DiskFree, uint64(diskReserve/32))
		_, err := d.leader().r.ChangeMirror(ctx, entry.MirrorChange{Op: entry.Bind, Peer: otherCluster})
		require.ErrorAs(t, err, new(*replica.DiskLowError), "a mirror cannot use up the reserve either")

		setFree(diskBytes / 2)
		consumers = d.leader().r.Consumers()
		require.NoError(t, ack(dispatch.GiveUp))
	})
}

// The leader has room, and a consumer repeats a call for ever. Another program takes the space that packing frees.
func TestConsumersLeaveTheFollowersRoomForADeletion(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		l, ctx := d.leader(), t.Context()
		d.produce([16]byte{1}, 0, "job")
		require.NoError(t, l.r.CreateTopic(ctx, "big", record.TopicConfig{}, 0))
		queue := record.Consumer{Topic: record.DefaultTopic, Name: "mail", Queue: true}
		_, _, err := l.r.Consumers().Receive(ctx, dispatch.Caller{}, queue, dispatch.ReceiveRequest{Wait: time.Minute})
		require.NoError(t, err)
		for _, n := range d.up() {
			if n != l {
				d.setFree(n, diskReserve/3)
			}
		}
		d.settle()

		receipts := slices.Repeat([]string{(&record.Mark{Consumer: queue}).Token()}, 100)
		for calls := 0; ; calls++ {
			require.Less(t, calls, 500, "the followers have far less space")
			for _, n := range d.others(l) {
				d.setFree(n, max(0, diskReserve/3-int64(l.r.Topics().AppliedBytes())))
			}
			d.settle()
			_, _, err := l.r.Consumers().Ack(ctx, queue, dispatch.Ack{Receipts: receipts})
			if !errors.As(err, new(*dispatch.RefusedError)) {
				require.ErrorAs(t, err, new(*replica.DiskLowError))
				break
			}
		}
		require.NoError(t, l.r.DeleteTopic(ctx, "big", 0))
	})
}
