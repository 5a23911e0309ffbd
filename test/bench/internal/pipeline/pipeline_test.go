package pipeline

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

// values fill several blocks before they repeat.
var values = work.Values{Shape: work.Shape{Size: 1000}, Data: bytes.Repeat([]byte("1234567"), 100_000)}

// servers runs servers in this process, with the certificates of a cluster.
type servers struct {
	*testing.T
	certs *harness.Cluster
}

func newServers(t *testing.T) servers {
	c, err := harness.New(harness.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return servers{t, c}
}

// start runs a server for one connection. The test awaits the end of that connection.
func (t servers) start(name string, s Server) Peer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.Certs = t.certs.Cert(name)
	var wg sync.WaitGroup
	wg.Add(1)
	wg.Go(func() { _ = s.Serve(t.Context(), listener, func(error) { wg.Done() }) })
	t.Cleanup(func() {
		listener.Close()
		wg.Wait()
	})
	return Peer{name, listener.Addr().String()}
}

func (t servers) dialRelay(to Peer) net.Conn {
	conn, err := net.Dial("tcp", t.start("client", Server{Role: Relay, Peers: []Peer{to}}).Addr)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// compare returns how many of the first n values are in the blocks.
func compare(blocks io.Reader, n int) (int, error) {
	return values.Compare(func(more func([]byte) bool) error { return Read(blocks, more) }, work.UpTo(n))
}

func TestAcknowledgedRecordsAreOnTheLeaderAndAFollower(t *testing.T) {
	const n = 2 * windowBlocks * blockBytes / 1000 // so that each buffer is used again
	for _, compresses := range []bool{false, true} {
		s := newServers(t)
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		followers := []Peer{s.start("node2", Server{Role: Follower, Path: dirs[1]}), s.start("node3", Server{Role: Follower, Path: dirs[2]})}
		conn := s.dialRelay(s.start("node1", Server{Role: Leader, Path: dirs[0], Peers: followers, Compresses: compresses}))
		acked, err := Write(conn, values, work.UpTo(n))
		require.NoError(t, err)
		require.Equal(t, n, acked)

		var stored []int
		for _, dir := range dirs {
			stored = append(stored, storedIn(t, dir, n))
		}
		require.Equal(t, n, stored[0])
		require.Equal(t, n, slices.Max(stored[1:]))
	}
}

// storedIn returns how many of the first n values a server has in its first segment.
func storedIn(t *testing.T, dir string, n int) int {
	segments, err := os.ReadDir(dir)
	require.NoError(t, err)
	if len(segments) == 0 {
		return 0
	}
	file, err := os.Open(filepath.Join(dir, segments[0].Name()))
	require.NoError(t, err)
	defer file.Close()
	stored, _ := compare(file, n) // the slower follower may lack some
	return stored
}

func TestAReaderGetsTheFile(t *testing.T) {
	n := 2*values.Period() + 1
	for _, c := range []struct{ compresses, decompresses bool }{{false, false}, {true, false}, {true, true}} {
		s := newServers(t)
		path := filepath.Join(t.TempDir(), "records")
		require.NoError(t, WriteFile(path, values, n, c.compresses))
		read, err := compare(s.dialRelay(s.start("node1", Server{Role: Source, Path: path, Decompresses: c.decompresses})), n)
		require.NoError(t, err)
		require.Equal(t, n, read)
	}
}

func TestASourceStopsAtACorruptBlock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "records")
	b, _ := fill(nil, values, 0, work.UpTo(3))
	b.seal()
	b[len(b)-1]++
	require.NoError(t, os.WriteFile(path, b, 0o600))
	var sent bytes.Buffer
	require.ErrorIs(t, Server{Path: path}.sendFile(&sent), errCorrupt)
	require.Zero(t, sent.Len())
}

func TestReadSurvivesAnyChangedByte(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	plain, _ := fill(nil, work.Values{Shape: work.Shape{Size: 10}, Data: values.Data}, 0, work.UpTo(5))
	for _, b := range []block{plain, plain.compress(nil)} {
		for at := range b {
			changed := slices.Clone(b)
			changed[at] = byte(r.Uint32())
			require.Error(t, Read(bytes.NewReader(changed), func([]byte) bool { return true }), "at the latest, the input ends")
		}
	}
}
