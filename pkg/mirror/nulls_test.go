package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func (s *site) putNull(topic, key string) {
	must(s.Topic(topic).Produce(s.t.Context(), &logv1.Record{Key: []byte(key), NullValue: true}))
}

func TestACopyGetsTheTombstonesOfATimeThatItsMirrorHasMissed(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysHistory)
	a.put("k", "x")
	a.putNull("k", "x")
	mirrorOnce(a, b)
	a.setKeys("k", client.KeysNewest)
	a.setKeys("k", client.KeysHistory)
	a.putNull("k", "y")

	mirrorOnce(a, b)
	b.requireDeleted("k", "x")
	require.True(t, must(b.Topic("k").Key("y").Get(ctx)).GetNullValue())
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(t, m.survey())
	m.cancel()
	c := m.session.current
	require.False(t, c.find("k").hasOutdatedTombstones(), "the bindings would never end")
}

// K2
func TestACopiedCursorLearnsOfAMissedNullValue(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysHistory)
	a.put("k", "x")
	a.putNull("k", "x")
	a.put("k", "y -y")
	a.compact("k")
	must(a.Topic("k").Cursor("stalled").Rewind(ctx, 1))
	a.setKeys("k", client.KeysNewest)
	mirrorOnce(a, b)
	must(newMirror(a, b).Promote(ctx, "", false))

	b.put("k", "z")
	b.dropTombstones("k", 5)
	_, err := b.Topic("k").Cursor("stalled").Next(ctx, "", 0)
	require.Equal(t, apierr.ReasonTombstonesMissed, apierr.ReasonOf(err))
}

func TestAnErasedKeyDoesNotStayAsTheLastRecordOfACopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysNewest)
	a.put("k", "x secret")
	must(a.Topic("k").EraseKey(ctx, []byte("secret")))
	mirrorOnce(a, b)
	b.dropTombstones("k", 3)
	require.Len(t, must(b.records("k")), 1)
}

func TestAnErasureEndsTheWaitOfADeletedKeyForAnotherRecord(t *testing.T) {
	t.Parallel()
	a := newSite(t)
	ctx := t.Context()
	a.setKeys("k", client.KeysHistory)
	a.put("k", "secret")
	a.putNull("k", "secret")
	a.put("k", "x y -y")
	a.compact("k")
	must(a.Topic("k").Set(ctx, client.TopicSettings{Keys: new(client.KeysNewest), TombstoneAge: new(time.Hour)}))

	for range 2 {
		must(a.Topic("k").EraseKey(ctx, []byte("secret")))
		require.EqualValues(t, 6, a.copyOf("k").GetNext(), "one more tombstone is enough")
	}
	a.dropTombstones("k", 6)
	a.await(func() bool { records, err := a.records("k"); return err == nil && len(records) == 1 })
}

// keepNulls makes a source describe the topic "k" as if a migration had kept its null values below offset 2.
func keepNulls(source *cluster) {
	editStreams(source, func(response any) {
		d, _ := response.(*nodev1.Description)
		for _, t := range d.GetTopics() {
			if t.GetName() == "k" && t.GetCompaction() != nil {
				t.Compaction.KeptNullsEnd = 2
			}
		}
	})
}

func TestACopyKeepsTheNullValuesThatItsSourceKeeps(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysHistory) // so that the source does keep the null values
	a.put("k", "x")
	a.putNull("k", "x")
	m := newMirror(a, b)
	keepNulls(&m.source)
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.Empty(t, m.Last().Problems)
	require.NoError(t, checkEqual(a, b, "k"))
	require.EqualValues(t, 2, b.copyOf("k").GetCompaction().GetKeptNullsEnd())
	require.False(t, must(m.inspect(ctx, "")).find("k").hasOutdatedTombstones(), "the bindings would never end")
}

func TestOnlyASurveyBindsANewTopicThatCouldLoseNullValues(t *testing.T) {
	_, a, b := twoSites(t)
	mirrorOnce(a, b)
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(t, m.survey())
	defer m.crash()
	a.setKeys("k", client.KeysNewest)
	a.put("k", "x")
	require.ErrorIs(t, m.copy(9), errReplan)
	require.Nil(t, b.copyOf("k"))

	mirrorOnce(a, b)
	require.NoError(t, checkEqual(a, b, "k"))
}
