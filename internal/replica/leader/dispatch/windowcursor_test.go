package dispatch_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// D9
func TestACursorDeliversEachKeyInAppendOrder(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		r.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{Keys: record.KeysNewest}, Fields: record.SetsKeys}))
		random := rand.New(rand.NewPCG(1, 2))
		ends := []int{0}
		keyOf := map[string]string{}
		unread := map[string][]string{} // by key
		for step := 0; step < 800 || len(keyOf) > 0; step++ {
			switch {
			case step%200 == 0 && step < 800:
				ends = append(ends, 0)
				r.growTo(uint32(len(ends)))
			case random.IntN(30) == 0:
				r.elect()
			case len(keyOf) == 0 || step < 800 && random.IntN(9) < 5:
				key := fmt.Sprint(random.IntN(8))
				p := record.PartitionOfKey([]byte(key), len(ends))
				if random.IntN(40) == 0 {
					p = random.IntN(len(ends))
				}
				part := record.Part{Topic: record.RowName("orders", p), NamesPartition: true, Count: 1, Records: record.AppendToBatch(nil, keyed(key))}
				require.Equal(t, machine.Accepted, r.appendPart(part))
				name := fmt.Sprintf("%s@%d", part.Topic, ends[p])
				ends[p]++
				keyOf[name] = key
				unread[key] = append(unread[key], name)
			default:
				lost := *r
				got := lost.read()
				require.Equal(t, got, r.read(), "a repeated call")
				require.Contains(t, keyOf, got)
				key := keyOf[got]
				require.Equal(t, unread[key][0], got)
				unread[key] = unread[key][1:]
				delete(keyOf, got)
			}
		}
	})
}
