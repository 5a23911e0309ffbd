package membership

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// lettered returns a key for each letter.
func lettered(letters string) (keys [][]byte) {
	for _, letter := range []byte(letters) {
		keys = append(keys, bytes.Repeat([]byte{letter}, KeyBytes))
	}
	return keys
}

func openWithKeys(t *testing.T, cfg Config, letters string) *Gossip {
	t.Helper()
	cfg.Role = RoleStorage
	cfg.BindAddr = "127.0.0.1:0"
	cfg.Key, cfg.OtherKeys = lettered(letters)[0], lettered(letters)[1:]
	g, err := Open(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, g.Close()) })
	return g
}

func TestWhenTheKeyFileIsTaken(t *testing.T) {
	t.Parallel()
	// Each letter is a key. The file had only key "a" at the start.
	for name, tc := range map[string]struct {
		saved, file, peer, want string
		joins                   bool
	}{
		"corrected":                       {file: "b", peer: "b", want: "b", joins: true},
		"corrected in its second line":    {file: "cb", peer: "b", want: "bc", joins: true},
		"still wrong":                     {file: "c", peer: "b", want: "a"},
		"unreadable":                      {peer: "b", want: "a"},
		"the current key works":           {file: "b", peer: "ab", want: "a", joins: true},
		"a rotation was missed":           {saved: "b", file: "c", peer: "c", want: "c", joins: true},
		"a rotation's end was missed":     {saved: "ab", file: "b", peer: "b", want: "b", joins: true},
		"a rotation has replaced the key": {saved: "ba", file: "a", peer: "a", want: "ba"},
		"a rotation has removed the key":  {saved: "b", file: "a", peer: "a", want: "b"},
		"a removed key beside a new one":  {saved: "b", file: "ac", peer: "c", want: "c", joins: true},
	} {
		t.Run(name, func(t *testing.T) {
			peer := openWithKeys(t, Config{ID: "n1"}, tc.peer)
			cfg := Config{ID: "n2", RetryJoin: []string{peer.Addr()}, KeyringPath: filepath.Join(t.TempDir(), "keyring")}
			cfg.ReadKeys = func() ([][]byte, error) {
				if tc.file == "" {
					return nil, errors.New("the file contains no key")
				}
				return lettered(tc.file), nil
			}
			if tc.saved != "" {
				require.NoError(t, os.WriteFile(cfg.KeyringPath, nil, 0o600))
				require.NoError(t, replaceKeyring(cfg.KeyringPath, lettered(tc.saved)))
			}
			g := openWithKeys(t, cfg, "a")
			g.keyFile.check()
			require.Equal(t, lettered(tc.want), g.ring.GetKeys())
			require.Equal(t, tc.joins, g.hasLiveNode())
			if tc.saved == "" {
				require.NoFileExists(t, cfg.KeyringPath)
				return
			}
			saved, err := readKeyring(cfg.KeyringPath)
			require.NoError(t, err)
			require.Equal(t, lettered(tc.want), saved)
			info, err := os.Stat(cfg.KeyringPath)
			require.NoError(t, err)
			require.EqualValues(t, 0o600, info.Mode().Perm())
		})
	}
}
