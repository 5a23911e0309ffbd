package erasure

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/erase"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// connAwaitingBackup is a leader whose node waits for a backup until one time, and removes its files until another.
type connAwaitingBackup struct {
	grpc.ClientConnInterface
	backupEnd, end time.Time
}

func (c connAwaitingBackup) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	resp := reply.(*logv1.GetErasureResponse)
	resp.Done = time.Now().After(c.end)
	if !resp.Done {
		resp.Pending = []*logv1.PendingMember{{NodeId: "n1", AwaitsBackup: time.Now().Before(c.backupEnd)}}
	}
	return nil
}

func TestABackupExtendsOnlyTheDefaultWaitTimeout(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		for _, tc := range []struct {
			hasOwnTimeout, isDone bool
			removal, want         time.Duration
		}{
			{false, true, 5 * time.Minute, 125 * time.Minute},
			{false, false, time.Hour, 130 * time.Minute},
			{true, false, 0, 10 * time.Minute},
		} {
			began := time.Now()
			conn := connAwaitingBackup{backupEnd: began.Add(2 * time.Hour), end: began.Add(2*time.Hour + tc.removal)}
			j := &job{Options: Options{ShouldWait: true, WaitTimeout: 10 * time.Minute, HasOwnTimeout: tc.hasOwnTimeout}}
			err := j.wait(t.Context(), &Cluster{calls: &erase.Cluster{Conn: conn, Timeout: time.Minute}})
			require.Equal(t, tc.isDone, err == nil, "%v", err)
			require.Equal(t, tc.want, time.Since(began).Round(time.Minute))
		}
	})
}
