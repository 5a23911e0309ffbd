package offline_test

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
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

func TestAnImportOfFormat3SettlesOnlyCancelledLetters(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), inFormat(entry.FormatTables))
		s.create("mail", record.TopicConfig{})
		s.produce("mail")
		s.produce("mail")
		for range 3 {
			got, _, err := s.Consumers().Receive(t.Context(), dispatch.Caller{}, importedQueue, dispatch.ReceiveRequest{Max: 1})
			require.NoError(t, err)
			_, _, err = s.Consumers().Ack(t.Context(), importedQueue, dispatch.Ack{Receipts: []string{got[0].Receipt.Token()}, Action: dispatch.GiveUp})
			require.NoError(t, err)
		}
		_, err := s.Consumers().ForgetDead(t.Context(), s.queueState(), 1)
		require.NoError(t, err)
		_, err = s.Consumers().Cancel(t.Context(), importedQueue, []record.Offset{1})
		require.NoError(t, err)

		s = s.reimport()
		table := s.queueState().Jobs
		require.False(t, table.IsSettled(0), "forgotten")
		require.True(t, table.IsSettled(1), "cancelled")
		require.False(t, table.IsSettled(2), "dead")
	})
}

func TestAnImportSettlesNoLetterOfAQueueWithoutJobs(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		queue := entry.Progress{Consumer: importedQueue, QueueConfig: record.DefaultQueueConfig(), Next: 2, Dead: 2}
		topics := []export.Topic{{Name: "mail", ID: 2, First: 2, Next: 2}, {Name: "mail.dead", ID: 3, First: 2, Next: 2}}
		var file bytes.Buffer
		w, err := export.NewWriter(&file, export.NewHeader(oldCluster, topics, export.NewConsumer(queue, nil)))
		require.NoError(t, err)
		require.NoError(t, w.End())
		require.Zero(t, start(t, importBackup(t, &file), nil).queueState().Jobs.Summary().Settled)
	})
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
