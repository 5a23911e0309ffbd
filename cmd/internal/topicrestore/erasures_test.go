package topicrestore

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/offsets"
)

func TestAListOfErasures(t *testing.T) {
	list := erasures(t, "{\"key\":\"ann\"}\r\n\n  {\"partition\":2, \"offsets\":\"3, 17-18\"} \n"+`{"topic":"orders.dead","offsets":4}`+"\n"+`{"key":{"base64":"/w=="}}`)
	require.Equal(t, []erasure{
		{line: 1, topic: "orders", key: []byte("ann")},
		{line: 3, topic: "orders", partition: new(2), offsets: offsets.Set{{First: 3, Next: 4}, {First: 17, Next: 19}}},
		{line: 4, topic: "orders.dead", offsets: offsets.Set{{First: 4, Next: 5}}},
		{line: 5, topic: "orders", key: []byte{0xff}},
	}, list.lines)
}

// A line that is skipped or misread would bring erased records back.
func TestADoubtfulErasureIsRefused(t *testing.T) {
	for line, want := range map[string]string{
		`ann`:                              "not one JSON object",
		`["ann"]`:                          "not one JSON object",
		`{"key":"ann"}{"key":"bob"}`:       "not one JSON object",
		`{"key":"ann","key":"bob"}`:        "appears twice",
		`{"Key":"ann"}`:                    "the fields are",
		`{"offset":3}`:                     "the fields are",
		`{}`:                               "needs either",
		`{"key":""}`:                       "needs either",
		`{"key":"ann","offsets":"3"}`:      "needs either",
		`{"key":"ann","partition":0}`:      "all partitions",
		`{"key":["ann","bob"]}`:            `"key"`,
		`{"offsets":"3-1"}`:                "ascending ranges",
		`{"offsets":null}`:                 "ascending ranges",
		`{"offsets":1,"partition":null}`:   "a number from 0",
		`{"offsets":1,"partition":-1}`:     "a number from 0",
		`{"key":"ann","topic":"order"}`:    "is neither",
		`{"offsets":1,"topic":"orders:1"}`: "is neither",
	} {
		_, err := parseErasures([]byte("\n"+line), "orders")
		require.ErrorContains(t, err, "line 2", line)
		require.ErrorContains(t, err, want, line)
	}
}

func TestAnyKeyCanBeListed(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t, "RESTORE_SEED", 1), 0))
	for range 200 {
		key := make([]byte, 1+random.IntN(8))
		for i := range key {
			key[i] = byte(random.IntN(128))
		}
		text, _ := json.Marshal(string(key))
		encoded, _ := json.Marshal(key)
		for _, e := range erasures(t, fmt.Sprintf("{\"key\":%s}\n{\"key\":{\"base64\":%s}}", text, encoded)).lines {
			require.Equal(t, key, e.key)
		}
	}
}

func FuzzErasures(f *testing.F) {
	f.Add([]byte(`{"key":"ann"}` + "\n" + `{"topic":"orders.dead","partition":2,"offsets":"3,17-20"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		list, err := parseErasures(text, "orders")
		if err != nil {
			return
		}
		for _, e := range list.lines {
			require.NotEqual(t, len(e.key) > 0, len(e.offsets) > 0, "a line erases a key, or offsets")
		}
	})
}
