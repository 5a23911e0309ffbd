package httpdoor

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/auth/caller"
)

func TestCompressionTakesOnlySpareMemory(t *testing.T) {
	who := &caller.Caller{Account: membudget.New(64<<20, nil).For("a")}
	compressed := 0
	for range 100 {
		x := &exchange{conn: new(Conn), caller: who, w: httptest.NewRecorder(), r: httptest.NewRequest("GET", "/", nil)}
		x.r.Header.Set("Accept-Encoding", "gzip")
		require.NoError(t, x.admit())
		if x.compressor() != nil {
			compressed++
		}
	}
	require.Positive(t, compressed)
	require.Less(t, compressed*gzipWriterBytes, 16<<20)
}

func FuzzAcceptEncoding(f *testing.F) {
	f.Add("br;q=1, *;q=0.5, identity;q=NaN")
	f.Fuzz(func(t *testing.T, header string) {
		require.False(t, prefersGzip(header+",gzip;q=0"))
		require.False(t, prefersGzip(header) && !strings.ContainsAny(header, "zZ*"))
	})
}
