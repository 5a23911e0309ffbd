package offline_test

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

var importedQueue = record.Consumer{Topic: "mail", Name: "send", Queue: true}

func (s *server) queueState() *machine.Consumer { return s.Topics().Consumers.QueuesOf("mail")[0] }

func (s *server) changeQueue(c dispatch.Change) {
	_, err := s.Consumers().Change(s.t.Context(), dispatch.Caller{}, importedQueue, c)
	require.NoError(s.t, err)
}

// reimport stops s, and starts a server from its export.
func (s *server) reimport() *server {
	s.produce(record.DefaultTopic) // it proves that the entries before it are committed
	s.stop()
	o := open(s.t, s.fs)
	defer o.Close()
	var file bytes.Buffer
	_, err := o.Export(&file, offline.Selection{To: math.MaxUint64}, nil)
	require.NoError(s.t, err)
	imported := start(s.t, importBackup(s.t, &file), nil)
	_, err = imported.ReadIndex(s.t.Context())
	require.NoError(s.t, err)
	return imported
}

func TestAnImportKeepsRateCronAndTicks(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), nil)
		s.create("mail", record.TopicConfig{AppendOnly: true})
		s.changeQueue(dispatch.Change{
			Op: entry.Ensure, QueueConfig: record.QueueConfig{RateLimit: 7, RatePeriod: time.Hour, Cron: "* * * * *", CronZone: "Asia/Tokyo"},
			Fields: record.SetsRateLimit | record.SetsRatePeriod | record.SetsCron | record.SetsCronZone,
		})
		time.Sleep(70 * time.Second)
		want := s.queueState()

		s = s.reimport()
		require.Equal(t, want.QueueConfig, s.queueState().QueueConfig)
		require.Equal(t, want.LastTick, s.queueState().LastTick)
		mail, err := s.Topics().Find("mail")
		require.NoError(t, err)
		ticks := s.contents()[mail.ID].records
		require.Len(t, ticks, 1)
		require.Contains(t, ticks[0], string(record.AppendHeader(nil, record.HeaderWriter, "")), "a tick has an empty writer")
	})
}

func TestAnImportKeepsDeletedQueuesDeleted(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), inFormat(entry.NewestFormat))
		s.create("mail", record.TopicConfig{})
		s.changeQueue(dispatch.Change{Op: entry.Ensure})
		s.changeQueue(dispatch.Change{Op: entry.Remove})
		_, _, err := s.reimport().Consumers().Receive(t.Context(), dispatch.Caller{}, importedQueue, dispatch.ReceiveRequest{})
		require.Equal(t, &dispatch.RefusedError{Consumer: importedQueue, Verdict: machine.NoConsumer}, err)
	})
}
