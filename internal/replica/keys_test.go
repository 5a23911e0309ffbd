package replica_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func keyedRecord(key, value string) string {
	return string(protowire.AppendString(append(protowire.AppendString([]byte{0x0a}, value), 0x2a), key))
}

// keyedPart returns a write to a key. An empty value deletes it.
func keyedPart(topic, key, value string, condition *record.KeyCondition) record.Part {
	rec := keyedRecord(key, value)
	if value == "" {
		rec = string(record.Tombstone([]byte(key), 1))
	}
	return record.Part{Topic: topic, Count: 1, Records: replica.Framed(rec), If: condition}
}

// appendGroup returns the offset of the first part.
func (c *cluster) appendGroup(parts ...record.Part) (record.Offset, error) {
	for i := range parts {
		parts[i].Joined = i > 0
	}
	r, err := c.leader().submitAndWait(replica.Batch{Parts: parts, Count: uint32(len(parts)), Timestamp: time.Now().UnixNano()})
	if err != nil {
		return 0, err
	}
	return r.FirstOffset, r.Parts[0].Err
}

// history returns the offsets of a key's records, read in small pages.
func (n *node) history(topic, key string) (offsets []record.Offset, _ error) {
	t, err := n.r.Topics().Find(topic)
	for q, page := (catalog.KeyQuery{Key: []byte(key), MaxRecords: 3, MaxBytes: 1 << 20}), (catalog.KeyPage{More: true}); err == nil && page.More; {
		page, err = n.r.Topics().Keys.ReadKey(t.ID, q)
		for _, b := range page.Records {
			offsets, q.From = append(offsets, b.First), b.Next()
		}
	}
	return offsets, err
}

// storedOffsets reads a topic from offset 0 on, and returns the offsets that are no holes.
func (n *node) storedOffsets(topic string) (offsets []record.Offset) {
	t, err := n.r.Topics().Find(topic)
	require.NoError(n.c.t, err)
	for at := record.Offset(0); at < t.Next; {
		batches, err := n.r.Topics().Records.Read(t, at, 2000, func(n int) []byte { return make([]byte, n) })
		require.NoError(n.c.t, err)
		for _, b := range batches {
			for require.True(n.c.t, b.Has(at)); at < b.Next(); at++ {
				if !b.IsHole() {
					offsets = append(offsets, at)
				}
			}
		}
	}
	return offsets
}

// histories is the offsets of each key's records.
type histories map[string][]record.Offset

func (h histories) condition(key string) *record.KeyCondition {
	if n := len(h[key]); n > 0 {
		return &record.KeyCondition{Expect: record.ExpectOffset, Offset: h[key][n-1]}
	}
	return &record.KeyCondition{Expect: record.ExpectAbsent}
}

func (h histories) requireOn(c *cluster, topic string) {
	c.t.Helper()
	c.awaitEqual()
	for _, n := range c.up() {
		for key, want := range h {
			c.eventually(func() bool {
				got, err := n.history(topic, key)
				if errors.Is(err, catalog.ErrRestoring) || errors.Is(err, catalog.ErrNotIndexed) {
					return false
				}
				require.NoError(c.t, err)
				require.Equal(c.t, want, got, "%s on %s", key, n.id)
				return true
			}, "the index of %s", n.id)
		}
	}
}

func TestKeysFollowAModelThroughCompactionAndRestarts(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for _, mode := range []record.KeyMode{record.KeysHistory, record.KeysNewest} {
		testutil.Bubble(t, func(t *testing.T) {
			c, h, random := bootPacked(t, 3, func(c *replica.Config) { c.FlushAge = time.Second }), histories{}, rand.New(rand.NewPCG(1, 2))
			require.NoError(t, c.leader().r.CreateTopic(t.Context(), "k", record.TopicConfig{Keys: mode, TombstoneAge: 2 * time.Second}, 0))
			for round := range 8 {
				for range 40 {
					key, value := fmt.Sprint(random.IntN(15)), strings.Repeat("v", random.IntN(6)*100)
					condition := h.condition(key)
					offset, err := c.appendGroup(keyedPart("k", key, value, condition), keyedPart("other", key, "v", nil))
					require.NoError(t, err)
					if value == "" || mode == record.KeysNewest {
						h[key] = nil
					}
					if value != "" {
						h[key] = append(h[key], offset)
						_, err = c.appendGroup(keyedPart("other", key, "v", nil), keyedPart("k", key, value, condition))
						require.Equal(t, apierr.KeyConflict{Topic: "k", TopicID: 2, Key: key, Exists: true, Offset: uint64(offset)}, err)
					}
				}
				if n := c.leader(); round%3 == 1 {
					require.NoError(t, n.stop())
					n.start()
					c.leader()
				}
				h.requireOn(c, "k")
				time.Sleep(2 * time.Second)
			}
			last, err := c.appendGroup(keyedPart("k", "last", "v", nil)) // as the last record, a tombstone would stay
			require.NoError(t, err)
			h["last"] = []record.Offset{last}
			time.Sleep(12 * time.Second)
			h.requireOn(c, "k")
			for _, n := range c.up() {
				require.ElementsMatch(t, slices.Concat(slices.Collect(maps.Values(h))...), n.storedOffsets("k"))
				topic, _ := n.r.Topics().Find("k")
				require.Equal(t, topic.Keys.TombstoneEnd, topic.Keys.Horizon)
				require.Zero(t, topic.Keys.Aging)
				rows, _ := n.r.Topics().Keys.UnpackedKeys()
				require.Zero(t, rows)
			}
		})
	}
}

func TestOneOfManyWritersInFlightCreatesEachKey(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		leader := bootPacked(t, 3, nil).leader()
		require.NoError(t, leader.r.CreateTopic(t.Context(), "k", record.TopicConfig{Keys: record.KeysHistory}, 0))
		var all []*replica.PendingBatch
		for i := range 60 { // they fill several entries
			part := keyedPart("k", fmt.Sprint(i/3), strings.Repeat("v", 30_000), &record.KeyCondition{Expect: record.ExpectAbsent})
			p, err := leader.r.Submit(replica.Batch{Parts: []record.Part{part}, Count: 1})
			require.NoError(t, err)
			all = append(all, p)
		}
		for i, p := range all {
			r, err := p.Result()
			require.NoError(t, err)
			if i%3 == 0 {
				require.NoError(t, r.Parts[0].Err)
			} else {
				require.Equal(t, apierr.KeyConflict{Topic: "k", TopicID: 2, Key: fmt.Sprint(i / 3), Exists: true, Offset: uint64(i / 3)}, r.Parts[0].Err)
			}
		}
	})
}

func TestATopicGetsKeysLateAndSurvivesTheLossOfEveryKeyFile(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, h := bootPacked(t, 3, nil), histories{}
		for i := range 50 {
			key := fmt.Sprint(i % 7)
			offset, err := c.appendGroup(keyedPart("k", key, "v", nil))
			require.NoError(t, err)
			h[key] = append(h[key], offset)
			if i%20 == 19 {
				c.leader().packAll()
			}
		}
		_, err := c.appendGroup(keyedPart("k", "1", "", nil))
		require.Equal(t, &replica.TopicError{Topic: "k", Verdict: machine.NoKeys}, err)
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "k", record.TopicConfig{Keys: record.KeysHistory}, record.SetsKeys))
		h.requireOn(c, "k")

		c.leader().packAll()
		c.awaitEqual()
		for _, n := range c.up() {
			for _, run := range n.r.Topics().View().Runs {
				require.NoError(t, n.fs.Remove(n.r.Topics().Packs.Path(run.Keys)))
			}
			_, err = n.r.Topics().Packs.Rescan(n.r.Topics().View().Runs) // it closes the removed files
			require.NoError(t, err)
		}
		_, err = c.appendGroup(keyedPart("k", "1", "v", &record.KeyCondition{Expect: record.ExpectAbsent}))
		require.ErrorAs(t, err, new(*batcher.LookupError))
		h.requireOn(c, "k")
	})
}

func TestAnErasureKeepsTheKeyAndForcesCompaction(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, 3, nil)
		require.NoError(t, c.leader().r.CreateTopic(t.Context(), "k", record.TopicConfig{Keys: record.KeysNewest}, 0))
		for round := range record.Offset(2) {
			_, err := c.appendGroup(keyedPart("k", "a", "<replaced>", nil), keyedPart("k", "a", "<erased>", nil))
			require.NoError(t, err)
			newest := 2*round + 1
			purge, err := c.leader().r.Erase(t.Context(), "k", manifest.Erase{Ranges: []manifest.Range{{From: newest, To: newest + 1}}})
			require.NoError(t, err)
			for _, n := range c.up() {
				require.Equal(t, purge, n.r.Topics().View().Urgent, "%s still serves the record", n.id)
			}
			c.eventually(func() bool { return c.confirmsPurge(purge, "<replaced>", "<erased>") }, "the purge")
			histories{"a": {newest}}.requireOn(c, "k")
			require.Equal(t, []record.Offset{newest}, c.leader().storedOffsets("k"))
		}
	})
}
