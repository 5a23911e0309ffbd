package main

import (
	"encoding/base64"
	"encoding/hex"
	"flag"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func (s shell) pipe(code int, input, line string) result {
	s.t.Helper()
	got := logdIn(s.t, s.environ, input, strings.Fields(line)...)
	require.Equal(s.t, code, got.code, "%s\n%s%s", line, got.stdout, got.stderr)
	return got
}

func TestKeyCommands(t *testing.T) {
	_, user, admin := oneNode(t)
	for topic, s := range map[string]shell{"proxy": user, "node": admin} {
		key := func(code int, line string) result { t.Helper(); return s.exitsWith(code, "key "+line+" -topic", topic) }
		key(1, "get a")
		require.Contains(t, key(1, "put a lost").stderr, "logd topic create -keys history "+topic)
		s.exitsWith(1, "topic describe", topic)
		s.ok("topic create", topic)
		require.Equal(t, "offset 0\n", key(0, "put a early").stdout)
		require.Equal(t, "early\n", key(0, "get a").stdout)
		require.Contains(t, key(1, "delete a").stderr, "logd topic set -keys history "+topic)
		require.Contains(t, s.exitsWith(1, "topic compact", topic).stderr, "has no keys")
		require.Regexp(t, `Keys: history\s+Tombstones: kept for 2h`, s.ok("topic set -keys History -tombstone-age 2h", topic))
		require.Contains(t, key(5, "put -if-absent a x").stderr, "has offset 0")
		key(5, "put -if-exists b x")
		for range 2 {
			require.JSONEq(t, `{"offset":2}`, key(0, "put -if-offset 0 -request-id once -header h=v -format json a one two").stdout)
		}
		key(5, "delete -if-offset 0 a")
		require.Equal(t, "2h=v\n", key(0, "get -template {{.Offset}}{{.Headers}} a").stdout)
		require.Equal(t, "early\none\ntwo\n", key(0, "history a").stdout)
		require.Equal(t, "1\tone\n", key(0, "history -offsets -from 1 -n 1 a").stdout)
		require.Empty(t, key(0, "history -from 3 a").stdout)
		require.Equal(t, "two\none\n", key(0, "history -order newest -n 2 a").stdout)
		require.Equal(t, "early\none\n", key(0, "history -from 1h -until 2 a").stdout)
		require.Empty(t, key(0, "history -until 1h a").stdout)
		key(0, "put pear green")
		require.Equal(t, "green\ntwo\n", key(0, "get pear a").stdout)
		partial := key(4, "get b a")
		require.Equal(t, "two\n", partial.stdout)
		require.Contains(t, partial.stderr, `key "b" does not exist`)
		key(0, "delete -if-offset 2 a")
		key(4, "get a")
		key(4, "history a")
		require.Contains(t, key(0, "history -with-deleted -format json a").stdout, `"tombstone":true`)

		const binary = "\xff\xfe\x00\r\n"
		s.pipe(0, binary, "key put -key-encoding hex 00ff -topic "+topic)
		require.Equal(t, binary, key(0, "get -delimiter= -key-encoding base64 AP8=").stdout)
		require.Equal(t, `\x00\xff`+"\npear\n", key(0, "list").stdout)
		require.Equal(t, "pear\n", key(0, "list -prefix p").stdout)
		require.JSONEq(t, `{"key":{"base64":"AP8="},"offset":5}`, key(0, "list -key-encoding hex -prefix 00 -format json").stdout)
		require.Contains(t, key(1, "put a").stderr, "it is empty")
		for _, line := range []string{"get", "history a b", "history -from 2 -until 1 a", "history -until soon a", "list a", "put", "delete a b", "get -key-encoding hex 0", "put -if-absent -if-offset 0 a x", "put -if-offset= a x"} {
			key(2, line)
		}
	}
	require.Contains(t, user.exitsWith(2, "key put -topic proxy a -50").stderr, "write --")
	user.exitsWith(2, "key put -topic proxy -key a x")
	user.exitsWith(2, "topic set -keys none proxy")
	require.Contains(t, user.runOnTerminal(1, "topic set -keys newest proxy", "no\n"), "all but the newest")
	require.Contains(t, user.ok("topic list -prefix proxy"), "keys=history")
}

func TestTombstonesAndHolesInPipelines(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("topic create -keys newest t")
	user.ok("topic create -keys history copy")
	user.ok("produce -topic t -key-separator : a:1 b:1 a:2")
	user.ok("key delete -topic t b")
	user.ok("key put -topic t c 1")
	user.ok("key delete -topic t c")
	require.Contains(t, user.exitsWith(0, "consume -topic t").stderr, "a tombstone")
	require.Contains(t, user.runOnTerminal(0, "consume -topic t", ""), `(deleted key "b")`)

	lines := user.ok("consume -topic t -values json")
	require.Contains(t, user.pipe(0, lines, "produce -input json -topic copy").stdout, "acked 6  first offset 0  last offset 5")
	const all = "consume -template {{.Offset}}{{.Key}}{{.Value}}{{.Tombstone}} -topic"
	require.Equal(t, user.ok(all, "t"), user.ok(all, "copy"))
	require.Regexp(t, `(?s)line 4 .* -keys history.* -skip 3`, user.pipe(1, lines, "produce -input json -topic plain").stderr)
	for _, flags := range []string{"", "-topic copy -expected-offset 6", "-topic copy -delay 1s"} {
		require.Contains(t, user.pipe(1, lines, "produce -input json "+flags).stderr, "has a tombstone")
	}

	require.Equal(t, "1\n1\n", user.ok("consume -topic t -cursor slow -n 2"))
	user.ok("topic compact t")
	require.Equal(t, "2a2false\n3btrue\n5ctrue\n", user.ok(all, "t"))
	user.ok("topic set -tombstone-age 1s t")
	user.waitOutput("consume -topic t -template {{.Offset}}", `^2\n5\n$`) // the last record stays
	user.ok("erase -topic t -record-key c")
	user.waitOutput("consume -topic t", `^2\n$`)
	for cursor, s := range map[string]shell{"proxy": user, "node": admin} {
		for _, flags := range []string{"", "-order newest", "-until 4", "-f -from 0 -until 6", "-cursor " + cursor} {
			require.Equal(t, "2\n", s.ok("consume -topic t "+flags), flags)
		}
		require.Empty(t, s.ok("consume -topic t -cursor", cursor))
		require.Contains(t, s.exitsWith(1, "consume -topic t -cursor slow").stderr, "logd cursor rewind")
	}
}

func FuzzKeyEncoding(f *testing.F) {
	random := rand.NewChaCha8([32]byte{})
	for n := range 20 {
		key := make([]byte, n)
		_, _ = random.Read(key)
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		for _, form := range [][2]string{
			{"text", string(key)}, {"hex", hex.EncodeToString(key)}, {"hex", "0x" + strings.ToUpper(hex.EncodeToString(key)) + "\r\n"},
			{"base64", base64.StdEncoding.EncodeToString(key)}, {"base64", base64.RawURLEncoding.EncodeToString(key)},
		} {
			var fs flag.FlagSet
			decode := keyEncodingFlag(&fs)
			require.NoError(t, fs.Set("key-encoding", form[0]))
			got, err := decode(form[1])
			require.Equal(t, string(key), string(got))
			require.Equal(t, len(key) == 0, err != nil)
			got, err = decode(string(key))
			require.Equal(t, len(got) == 0, err != nil)
		}
	})
}
