package daemon

import (
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// During a start that takes minutes, the process keeps extending the service manager's timeout, and stops doing so when
// the start ends. The test is internal because sockets do not follow the fake clock.
func TestTheStartTimeoutIsExtendedRepeatedly(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var mu sync.Mutex
		var messages []string
		n := &notifier{stderr: io.Discard, write: func(message string) error {
			mu.Lock()
			defer mu.Unlock()
			messages = append(messages, message)
			return nil
		}}
		stop := n.extendStartTimeout("reading the log")
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		stop()
		require.Len(t, messages, 61)
		for _, message := range messages {
			require.Equal(t, "STATUS=reading the log\nEXTEND_TIMEOUT_USEC=30000000", message)
		}
		time.Sleep(time.Hour)
		require.Len(t, messages, 61)
	})
}
