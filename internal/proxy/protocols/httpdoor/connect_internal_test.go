package httpdoor

import (
	"context"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/inproc"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// flushMarker writes a bar into the body for each flush.
type flushMarker struct{ *httptest.ResponseRecorder }

func (w flushMarker) Flush() { w.Body.WriteByte('|') }

func TestAServerStreamFlushesOnceForABurst(t *testing.T) {
	framing := regexp.MustCompile("[\x00\x01]")
	method := logv1.File_log_v1_topics_proto.Services().ByName("Topics").Methods().ByName("ConsumeStream")
	for _, protocol := range []string{"connect+proto", "grpc-web", "grpc"} {
		w := flushMarker{httptest.NewRecorder()}
		var sent []string // the body after each burst
		handler := func(_ any, ss grpc.ServerStream) error {
			for _, letters := range []string{"abc", "d"} {
				var b burst.Builder
				for _, letter := range []byte(letters) {
					b.Add(1, func(to []byte) []byte { return append(to, letter) })
				}
				require.NoError(t, b.Flush(ss.Context(), ss.SendMsg))
				sent = append(sent, framing.ReplaceAllString(w.Body.String(), ""))
			}
			return nil
		}
		calls := inproc.New(services.Config{Codec: relay.Codec()})
		calls.RegisterService(&grpc.ServiceDesc{ServiceName: "test", Streams: []grpc.StreamDesc{{StreamName: "Letters", Handler: handler}}}, nil)
		d, err := New(Config{Services: calls, Admit: func(string) error { return nil }, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
		require.NoError(t, err)
		t.Cleanup(d.Close)

		r := httptest.NewRequest("POST", "/test/Letters", strings.NewReader("\x00\x00\x00\x00\x00"))
		r.Header.Set("Content-Type", "application/"+protocol)
		r = r.WithContext(context.WithValue(t.Context(), connKey{}, new(Conn)))
		require.NoError(t, d.rpc(r.URL.Path, method)(t.Context(), d.newExchange(w, r)))
		require.Equal(t, []string{"|abc|", "|abc|d|"}, sent, protocol)
	}
}
