package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestACopyKeepsPartitionsAndTheOrderOfKeys(t *testing.T) {
	_, s, _ := oneNode(t)
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	var input strings.Builder
	var want []string
	for i := range 600 {
		partition, key := random.IntN(70), random.IntN(20)
		rest, value := fmt.Sprintf(`"value":"%d"`, i), fmt.Sprint(i)
		switch {
		case i%200 == 150:
			rest, value = `"tombstone":true`, ""
		case i%200 == 100:
			rest += `,"priority":1`
		}
		fmt.Fprintf(&input, `{"partition":%d,"key":"k%d",%s}`+"\n", partition, key, rest)
		want = append(want, fmt.Sprintf("k%d/%d/%s", key, partition, value))
	}
	// byKey sorts records by their key, and keeps the order of each key's.
	byKey := func(records []string) []string {
		keyOf := func(record string) string { return record[:strings.Index(record, "/")] }
		slices.SortStableFunc(records, func(a, b string) int { return strings.Compare(keyOf(a), keyOf(b)) })
		return records
	}
	read := func(topic string) []string {
		return byKey(strings.Fields(s.ok("consume -template {{.Key}}/{{.Partition}}/{{.Value}} -topic", topic)))
	}
	for _, topic := range []string{"source", "copy"} {
		s.ok("topic create -keys history -partitions 70", topic)
	}
	require.Empty(t, s.pipe(0, input.String(), "produce -input json -topic source").stderr)
	require.Equal(t, byKey(want), read("source"))
	require.Empty(t, s.pipe(0, s.ok("consume -topic source -format json"), "produce -input json -topic copy").stderr)
	require.Equal(t, want, read("copy"))
}

func TestACopySaysWhereRecordsOfMissingPartitionsGo(t *testing.T) {
	_, s, _ := oneNode(t)
	s.ok("topic create -keys newest -partitions 5 source")
	for _, line := range []string{"put -topic source:1 ann old", "put -topic source:4 ann older", "delete -topic source ann", "put -topic source:0 ann new"} {
		s.ok("key " + line)
	}
	lines := s.ok("consume -topic source -format json")
	for _, c := range []struct{ partitions, target, warning, partition string }{
		{"5", "same", "^$", "0"},
		{"3", "fewer", "^[^\n]*line 2 is from partition 4, but topic fewer has only 3 partitions[^\n]*\n$", "0"},
		{"1", "one", "line 1 is from partition 1, but topic one has one partition", "0"},
		{"3", "named:1", "line 2 is from partition 4, but all records go to named:1", "1"},
		{"3", "hashed -keep-partitions=false", "^$", "2"},
	} {
		topic := c.target[:strings.IndexAny(c.target+":", ": ")]
		s.ok("topic create -keys newest -partitions", c.partitions, topic)
		require.Regexp(t, c.warning, s.pipe(0, lines, "produce -input json -topic "+c.target).stderr, c.target)
		require.Equal(t, "new\n", s.ok("key get ann -topic", topic), c.target)
		require.Equal(t, "new\n", s.ok("key get ann -topic", topic+":"+c.partition), c.target)
	}
	require.Contains(t, s.pipe(0, lines, "produce -input json -topic same").stdout, "in partition 1  last offset")
}
