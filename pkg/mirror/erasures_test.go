package mirror

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/txntest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// requireErased checks that a copy serves none of the erased records, and all others.
func (s *site) requireErased(topic string, isErased map[uint64]bool) {
	s.t.Helper()
	for _, r := range must(s.records(topic)) {
		require.Equal(s.t, isErased[r.GetOffset()], client.IsErased(r), "VIOLATION (wrong erasure): offset %d of %s", r.GetOffset(), topic)
	}
}

func TestACopyErasesARecordThatTheMirrorHadReadBefore(t *testing.T) {
	ctx, a, b := twoSites(t)
	must(a.Topic("t").Ensure(ctx, client.TopicSettings{}))
	mirrorOnce(a, b)
	a.produce("t", 1)
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(t, m.survey())
	defer m.crash()
	read := must(m.stream.Recv())
	must(a.Topic("t").Erase(ctx, 0))
	require.NoError(t, m.session.survey(ctx))
	require.NoError(t, m.session.write(ctx, read, newInbox()))
	b.requireErased("t", nil)
	mirrorOnce(a, b)
	b.requireErased("t", map[uint64]bool{0: true})
}

func TestCopiesOfEmptiedAndDeletedTopicsAreErased(t *testing.T) {
	ctx, a, b := twoSites(t)
	for _, topic := range []string{"behind", "current", "deleted"} {
		must(a.Topic(topic).Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory)}))
		a.produce(topic, 2)
	}
	mirrorOnce(a, b)
	a.produce("behind", 1)
	must(a.Topic("behind").EraseAll(ctx))
	must(a.Topic("current").EraseAll(ctx))
	must(a.Topic("deleted").Erase(ctx, 1))
	must(a.Topic("deleted").Delete(ctx))
	a.produce("behind", 1)

	require.Empty(t, mirrorOnce(a, b).Problems, "the gap of an erasure needs no operator")
	require.NoError(t, checkEqual(a, b, "behind"))
	require.Empty(t, must(b.records("current")), "placeholders would keep the keys")
	require.Len(t, must(b.records("deleted")), 2)
	b.requireErased("deleted", map[uint64]bool{1: true})
}

func TestACopyThatHasMissedTooManyErasuresIsOutdated(t *testing.T) {
	ctx, a, b := twoSites(t)
	const count = 20_002
	records := make([]*logv1.Record, count)
	for i := range records {
		records[i] = &logv1.Record{Timestamp: 1}
	}
	a.produce("t", 1)
	a.produce("other", 1)
	mirrorOnce(a, b)
	must(a.Topic("t").Erase(ctx, 0))
	must(a.ProduceBatch(ctx, "", a.Topic("busy").Part(records...)))
	for round := range uint64(51) { // each erases every second offset
		var offsets []uint64
		for i := range uint64(10_000) {
			offsets = append(offsets, 2*i+round%2)
		}
		must(a.Topic("busy").Erase(ctx, offsets...))
	}
	a.restart()
	s := mirrorOnce(a, b)
	require.Equal(t, Outdated, topicOf(s, "t").State)
	require.Contains(t, topicOf(s, "t").Problem, "forgotten erasures")
	require.Equal(t, Copying, topicOf(s, "other").State)
	require.Equal(t, Copying, topicOf(s, "busy").State, "a new copy gets placeholders")

	must(b.Topic("t").Delete(ctx))
	mirrorOnce(a, b)
	require.Empty(t, mirrorOnce(a, b).Problems)
	b.requireErased("t", map[uint64]bool{0: true})
}

func TestErasuresFollowAFailback(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("t", 3)
	mirrorOnce(a, b)
	must(a.Topic("t").Erase(ctx, 0))
	must(newMirror(a, b).Promote(ctx, "", false))
	b.requireErased("t", map[uint64]bool{0: true})
	must(b.Topic("t").Erase(ctx, 1))
	require.Empty(t, mirrorOnce(b, a).Problems)
	a.requireErased("t", map[uint64]bool{0: true, 1: true})
}

func TestAnErasureByKeyTakesOpenRecordsAndThoseBehindThem(t *testing.T) {
	ctx, a, b := twoSites(t)
	for topic, keys := range map[string]logv1.KeyMode{"indexed": client.KeysHistory, "scanned": 0} {
		must(a.Topic(topic).Ensure(ctx, client.TopicSettings{Keys: new(keys)}))
		a.produce(topic, 1)
		key := sample(0).GetKey()
		open := txntest.New(t, a.cluster.Kafka(), topic).Write(&kgo.Record{Topic: topic, Key: key, Value: []byte("open")})
		a.produce(topic, 2)
		require.EqualValues(t, 3, must(a.Topic(topic).EraseKey(ctx, key)).Records)
		open.Commit()
		mirrorOnce(a, b)
		b.requireErased(topic, map[uint64]bool{0: true, 1: true, 2: true})
	}
}

// The source cannot name the offsets of records that it has dropped, and a standby may keep them for longer.
func TestAnErasureByKeyTakesTheRecordsThatOnlyCopiesKeep(t *testing.T) {
	ctx, a, b := twoSites(t)
	c := newSite(t)
	modes := map[string]logv1.KeyMode{"indexed": client.KeysHistory, "scanned": 0}
	produce := func(topic string, keys ...string) {
		for _, key := range keys {
			must(a.ProduceBatch(ctx, "", a.Topic(topic).Part(&logv1.Record{Key: []byte(key), Value: []byte("secret"), Timestamp: 1})))
		}
	}
	for topic, keys := range modes {
		must(a.Topic(topic).Ensure(ctx, client.TopicSettings{Keys: new(keys)}))
		produce(topic, "ann", "bob", "cy", "ann", "bob")
	}
	mirrorOnce(a, b)
	mirrorOnce(b, c)
	for topic := range modes {
		must(a.Topic(topic).Trim(ctx, 4))
		must(b.Topic(topic).Trim(ctx, 1))
		require.Zero(t, must(a.Topic(topic).EraseKey(ctx, []byte("ann"))).Records)
		require.Zero(t, must(a.Topic(topic).EraseKey(ctx, []byte("cy"))).Records)
		produce(topic, "ann")
	}
	a.restart()
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Empty(t, mirrorOnce(b, c).Problems)
	for topic := range modes {
		require.Len(t, must(c.records(topic)), 6)
		b.requireErased(topic, map[uint64]bool{2: true, 3: true})
		c.requireErased(topic, map[uint64]bool{0: true, 2: true, 3: true})
	}
}

// The keys take the target several calls.
func TestAnErasureByKeyTakesARecordThatIsOpenOnlyInTheCopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	must(a.Topic("t").Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory)}))
	kept := &logv1.Record{Key: []byte("bob"), Value: []byte("kept")}
	must(a.Topic("t").Produce(ctx, kept))
	mirrorOnce(a, b) // a first copy would start over after the trim
	open := txntest.New(t, a.cluster.Kafka(), "t").Write(&kgo.Record{Topic: "t", Key: []byte("ann"), Value: []byte("secret")})
	must(a.Topic("t").Produce(ctx, kept))
	mirrorOnce(a, b)
	b.awaitOpen(1)
	open.Commit()
	must(a.Topic("t").Trim(ctx, 2))
	require.Zero(t, must(a.Topic("t").EraseKey(ctx, []byte("ann"))).Records)
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Len(t, must(b.records("t")), 3)
	b.requireErased("t", map[uint64]bool{1: true})
}

func TestAPromotionWaitsForTheSearchOfErasedKeys(t *testing.T) {
	ctx, a, b := twoSites(t)
	const count = 300
	must(a.Topic("t").Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory)}))
	records := make([]*logv1.Record, count+1)
	for i := range records {
		records[i] = &logv1.Record{Key: []byte(strconv.Itoa(i)), Value: []byte("secret"), Timestamp: 1}
	}
	must(a.ProduceBatch(ctx, "", a.Topic("t").Part(records...)))
	mirrorOnce(a, b)
	must(a.Topic("t").Trim(ctx, count))
	isErased := map[uint64]bool{}
	for i := range uint64(count) {
		must(a.Topic("t").EraseKey(ctx, records[i].GetKey()))
		isErased[i] = true
	}
	must(newMirror(a, b).Promote(ctx, "", false))
	require.Len(t, must(b.records("t")), count+1)
	b.requireErased("t", isErased)
}
