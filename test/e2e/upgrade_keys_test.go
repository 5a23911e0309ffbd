package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// No program of format 2 ignores a condition, a deletion or a topic's keys in silence. After the upgrade, older records count.
func TestUpgradeOlderToKeys(t *testing.T) {
	t.Parallel()
	w, _, current := startFormat2(t, withLongHeartbeat)
	keys := logv1.NewKeysClient(testutil.Dial(t, current.Addr, nil))
	write := func(topic, key string, c *logv1.KeyCondition) error {
		_, err := keys.Append(w.ctx, &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{{Topic: topic, Key: []byte(key), Records: []*logv1.Record{{}}, Condition: c}}})
		return err
	}
	get := func(topic, key string) (*logv1.GetKeyResponse, error) {
		return keys.Get(w.ctx, &logv1.GetKeyRequest{Topic: topic, Key: []byte(key)})
	}
	absent := &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
	requireRefused := func(want string) {
		t.Helper()
		w.until("a write is refused with "+want, func() error {
			_, deleteErr := keys.Delete(w.ctx, &logv1.DeleteKeyRequest{Topic: "t", Key: []byte("k")})
			for _, err := range []error{deleteErr, write("t", "k", absent)} {
				require.Error(t, err)
				if !strings.Contains(err.Error(), want) {
					return err
				}
			}
			return nil
		})
	}
	w.createTopics("t") // the release begins in format 1, until its first topic
	const tooOld = "too old for this call"
	requireRefused(tooOld)
	_, err := get("default", "k")
	require.ErrorContains(t, err, tooOld)
	_, err = logv1.NewKeysClient(w.naive()).Delete(w.ctx, &logv1.DeleteKeyRequest{Topic: "t", Key: []byte("k")})
	require.ErrorContains(t, err, "unknown service log.v1.Keys", "a released proxy")

	_, err = w.clientOf(w.proxy).Topic("t").Produce(w.ctx, &logv1.Record{Key: []byte("k")})
	require.NoError(t, err)
	out, err := w.adminCommand(bin, "topic", "set", "-keys", "history", "t").CombinedOutput()
	require.Error(t, err, "%s", out)

	w.upgradeByFullStop()
	requireRefused("logd topic set -keys history t")
	w.awaitAdminOutput(`"keys": "history"`, "topic", "set", "-keys", "history", "-format", "json", "t")
	info, _ := apierr.From(write("t", "k", absent))
	require.Equal(t, apierr.KeyConflict{Topic: "t", TopicID: 2, Key: "k", Exists: true}, info.Err(), "no refused write has reached the log")

	w.elect(w.Nodes[2])
	var writers errgroup.Group
	for i := range 16 {
		writers.Go(func() error {
			for n, c := 0, absent; n < 10; n++ {
				writeErr := write("t", fmt.Sprint(i), c)
				got, err := get("t", fmt.Sprint(i)) // a stale read would fail the next write
				if err = errors.Join(writeErr, err); err != nil {
					return err
				}
				c = &logv1.KeyCondition{Expected: &logv1.KeyCondition_Offset{Offset: got.Record.Offset}, TopicId: got.TopicId}
			}
			return nil
		})
	}
	w.elect(w.Nodes[0])
	require.NoError(t, writers.Wait())
}
