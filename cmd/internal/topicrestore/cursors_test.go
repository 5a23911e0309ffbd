package topicrestore

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestACursorInAGapPassesTheDeletedRecordsBehindIt(t *testing.T) {
	t.Parallel()
	g := &gapped{site: startSite(t, 1, nil)}
	g.create("plain", client.TopicSettings{})
	g.produce("plain", "before")
	file, err := os.ReadFile(g.backup())
	require.NoError(t, err)
	g.importBackup(file)
	g.produce("plain", "deleted", "deleted", "kept")

	topic := g.proxy.Topic("plain")
	_, err = topic.Cursor("late").Rewind(g.ctx, 1)
	require.NoError(t, err)
	_, err = topic.Trim(g.ctx, g.describe("plain").GetNext()-1)
	require.NoError(t, err)
	got, err := logv1.NewTopicsClient(g.proxy.Conn()).Consume(g.ctx, &logv1.TopicConsumeRequest{Topic: "plain", Cursor: "late"})
	require.NoError(t, err)
	require.Equal(t, "kept", string(got.GetRecord().GetKey()))
	require.EqualValues(t, 2, got.GetSkipped())
}

func TestACursorOfSeveralPartitionsPassesTheDeletedRecordsBehindItsGaps(t *testing.T) {
	t.Parallel()
	g := &gapped{site: startSite(t, 1, nil)}
	g.create("plain", client.TopicSettings{Partitions: new(uint32(2))})
	partitions := []string{"plain:0", "plain:1"}
	for _, partition := range partitions {
		g.produce(partition, "before")
	}
	file, err := os.ReadFile(g.backup())
	require.NoError(t, err)
	g.importBackup(file)
	for _, partition := range partitions {
		g.produce(partition, "deleted", "deleted", "kept")
		topic := g.proxy.Topic(partition)
		_, err = topic.Cursor("late").Rewind(g.ctx, 1)
		require.NoError(t, err)
		_, err = topic.Trim(g.ctx, g.describe(partition).GetNext()-1)
		require.NoError(t, err)
	}
	got, err := logv1.NewTopicsClient(g.proxy.Conn()).Consume(g.ctx, &logv1.TopicConsumeRequest{Topic: "plain", Cursor: "late", MaxRecords: 10})
	require.NoError(t, err)
	require.Len(t, got.GetRecords(), 2)
	require.EqualValues(t, 4, got.GetSkipped())
}

// readCursor returns the error of the first response through each way to read the cursor "cache".
func (s *site) readCursor(topic string) map[string]error {
	topics := logv1.NewTopicsClient(s.proxy.Conn())
	stream := func(name string) error {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		stream, err := topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: name, Cursor: "cache", Exclusive: true, TakeOver: true})
		require.NoError(s.t, err)
		_, err = stream.Recv()
		return err
	}
	_, oneErr := topics.Consume(s.ctx, &logv1.TopicConsumeRequest{Topic: topic, Cursor: "cache"})
	_, batchErr := topics.Consume(s.ctx, &logv1.TopicConsumeRequest{Topic: topic, Cursor: "cache", MaxRecords: 10})
	return map[string]error{"one": oneErr, "batch": batchErr, "stream": stream(topic), "partition": stream(topic + ":0")}
}

func TestACursorStopsIfItsReaderMayKeepLostValues(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	newest := new(logv1.KeyMode_KEY_MODE_NEWEST)
	lose := func(topic string) { s.produce(topic, "ann", "bob", "cy", "dee", "eve", "fay") }
	for topic, c := range map[string]struct {
		settings  client.TopicSettings
		meanwhile func(topic string)
		stops     bool
	}{
		"lost":    {client.TopicSettings{Keys: newest}, lose, true},
		"spread":  {client.TopicSettings{Keys: newest, Partitions: new(uint32(2))}, lose, true},
		"deleted": {client.TopicSettings{Keys: newest}, func(topic string) { lose(topic); s.delete(topic) }, true},
		"recreated": {client.TopicSettings{Keys: newest}, func(topic string) {
			s.delete(topic)
			s.create(topic, client.TopicSettings{Keys: newest})
			s.produce(topic, "gus")
		}, true},
		"nothing-lost": {client.TopicSettings{Keys: newest}, s.delete, false},
		"no-keys":      {client.TopicSettings{}, lose, false},
	} {
		s.create(topic, c.settings)
		lose(topic)
		cursor := s.proxy.Topic(topic).Cursor("cache")
		_, err := cursor.RewindTo(s.ctx, client.Bound{})
		require.NoError(t, err)
		file := s.backup()
		c.meanwhile(topic)
		result := s.mustRestore(file, Options{Topic: topic, Replace: true})
		require.Equal(t, c.settings.Keys != nil, strings.Contains(result.Plan.String(), "TOMBSTONES_MISSED"), topic)

		s.requireStop(topic, c.stops)
	}
}

// requireStop checks whether the cursor "cache" is stopped, and that it can be read at the latest after a rewind.
func (s *site) requireStop(topic string, stops bool) {
	if stops {
		for way, err := range s.readCursor(topic) {
			info, _ := apierr.From(err)
			missed, _ := errors.AsType[apierr.TombstonesMissed](info.Err())
			require.True(s.t, missed.IsRestored, "%s, %s: %v", topic, way, err)
		}
		_, err := s.proxy.Topic(topic).Cursor("cache").RewindTo(s.ctx, client.Bound{})
		require.NoError(s.t, err)
	}
	for way, err := range s.readCursor(topic) {
		require.NoError(s.t, err, "%s, %s", topic, way)
	}
}

func TestACursorThatIsYoungerThanTheBackupStopsToo(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	for topic, c := range map[string]struct {
		partitions uint32
		lost       []string
	}{"one": {1, []string{"cy"}}, "two": {2, []string{"cy", "dee", "eve", "fay"}}, "nothing-lost": {1, nil}} {
		s.create(topic, client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_NEWEST), Partitions: &c.partitions})
		s.produce(topic, "ann", "bob", "cy", "dee", "eve", "fay")
		file := s.backup()
		s.produce(topic, c.lost...)
		_, err := s.proxy.Topic(topic).Cursor("cache").RewindTo(s.ctx, client.BeforeEnd(0))
		require.NoError(t, err)
		result := s.mustRestore(file, Options{Topic: topic, Replace: true})
		require.Contains(t, result.Plan.String(), "TOMBSTONES_MISSED", topic)
		s.requireStop(topic, c.lost != nil)
	}
}

func TestACursorStopsIfABackupOfAnotherClusterReplacesItsTopic(t *testing.T) {
	t.Parallel()
	s, other := startSite(t, 1, nil), startSite(t, 1, nil)
	for _, site := range []*site{s, other} {
		site.create("orders", client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_NEWEST)})
		site.produce("orders", "ann", "bob")
	}
	_, err := s.proxy.Topic("orders").Cursor("cache").Rewind(s.ctx, 2)
	require.NoError(t, err)
	s.mustRestore(other.backup(), Options{Replace: true})
	s.requireStop("orders", true)
}

func TestACursorStopsIfARestoreHasDroppedAPartitionWithKeys(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.create("orders", client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})
	orders := s.proxy.Topic("orders")
	s.produce("orders", "ann")
	_, err := orders.Cursor("cache").Rewind(s.ctx, 1)
	require.NoError(t, err)
	file := s.backup()
	_, err = orders.Set(s.ctx, client.TopicSettings{Partitions: new(uint32(2))})
	require.NoError(t, err)
	s.mustRestore(file, Options{Replace: true})

	_, err = orders.Cursor("cache").Next(s.ctx, "", 0)
	require.ErrorContains(t, err, "rewind it to offset 1")
	_, err = orders.Cursor("cache").Rewind(s.ctx, 1)
	require.NoError(t, err)
	s.produce("orders", "bob")
	got, err := orders.Cursor("cache").Next(s.ctx, "", 0)
	require.NoError(t, err)
	require.Equal(t, "bob", string(got.GetRecord().GetKey()))
}
