package httpdoor

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/inproc"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// slowTopics runs meanwhile after it has taken a record, and before it responds.
type slowTopics struct {
	logv1.UnimplementedTopicsServer
	meanwhile func()
}

func (s slowTopics) Produce(ctx context.Context, _ *logv1.TopicProduceRequest) (*logv1.ProduceResponse, error) {
	s.meanwhile()
	return &logv1.ProduceResponse{Offset: 7}, status.FromContextError(ctx.Err()).Err()
}

// An interrupted append would leave its client without the outcome.
func TestAnAppendInFlightOutlivesItsToken(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "tokens")
		testutil.ReplaceFile(t, path, fmt.Sprintf("%x alice\n", sha256.Sum256([]byte("a"))))
		file, err := tokens.Open(path)
		require.NoError(t, err)
		testutil.ReplaceFile(t, path, "")
		revoke, err := file.Prepare()
		require.NoError(t, err)

		calls := inproc.New(services.Config{Codec: relay.Codec()})
		logv1.RegisterTopicsServer(calls, slowTopics{meanwhile: func() {
			revoke()
			synctest.Wait()
		}})
		allow := func(string) error { return nil }
		d, err := New(Config{
			Services: calls, IsAuthenticated: true, Tokens: file, Admit: allow, Enter: func() {}, Leave: func() {}, MaxMessageBytes: 100,
			Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry(),
		})
		require.NoError(t, err)
		defer d.Close()
		pipe, _ := net.Pipe()
		ctx := context.WithValue(t.Context(), connKey{}, &Conn{Conn: pipe, callers: d.callers.NewConn("", allow)})

		for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/v1/topics/t/records", strings.NewReader("x"))
			r.Header.Set("Authorization", "Bearer a")
			w := httptest.NewRecorder()
			d.serve(w, r)
			require.Equal(t, want, w.Code, w.Body)
		}
	})
}
