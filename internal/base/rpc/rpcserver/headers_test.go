package rpcserver_test

import (
	"encoding/base64"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/logd-io/logd/internal/testutil"
)

func listSize(fields map[string][]string) (size int) {
	for name, values := range fields {
		for _, value := range values {
			size += len(name) + len(value) + 32
		}
	}
	return size
}

func TestResponsesFitTheClientsHeaderLimit(t *testing.T) {
	long := strings.Repeat("größer ", 3000)
	failing := func(text, detail string) func(grpc.ServerStream) error {
		s, _ := status.New(codes.NotFound, text).WithDetails(wrapperspb.String(detail))
		return func(grpc.ServerStream) error { return s.Err() }
	}
	testutil.Bubble(t, func(t *testing.T) {
		p := connect(t, config(bidi("Text", failing(long, "why")), bidi("Details", failing("short", long)),
			bidi("Header", func(ss grpc.ServerStream) error { return ss.SendHeader(metadata.Pairs("a-bin", long)) }),
			bidi("Trailer", func(ss grpc.ServerStream) error { ss.SetTrailer(metadata.Pairs("a-bin", long)); return nil })))
		require.Less(t, listSize(p.response(p.call("Text")).Trailer), 4096, "nginx announces no limit")

		p.grant(0, 1<<20)
		for limit := 512; limit < 9000; limit += 397 {
			require.NoError(t, p.WriteSettings(http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: uint32(limit)}))
			trailer := func(id uint32, want string) map[string][]string {
				a := p.response(id)
				require.Equal(t, want, a.status())
				require.LessOrEqual(t, max(listSize(a.Header), listSize(a.Trailer)), limit)
				return a.Trailer
			}
			trailer(p.call(strings.Repeat("%", 3000)), "12")
			trailer(p.finish(p.open(block("content-type", "application/grpc+"+strings.Repeat("x", 3000))), framed("")), "0")
			trailer(p.call("Header"), "13")
			trailer(p.call("Trailer"), "13")
			require.Equal(t, []string{"short"}, trailer(p.call("Details"), "5")["grpc-message"])

			cut := trailer(p.call("Text"), "5")
			text, err := url.PathUnescape(cut["grpc-message"][0])
			require.NoError(t, err)
			require.Regexp(t, `^größer .*\.\.\.$`, text)
			encoded, err := base64.RawStdEncoding.DecodeString(cut["grpc-status-details-bin"][0])
			require.NoError(t, err)
			var s spb.Status
			require.NoError(t, proto.Unmarshal(encoded, &s))
			require.Equal(t, text, s.GetMessage(), "Python compares the two")
			require.Len(t, s.GetDetails(), 1)
		}

		require.NoError(t, p.WriteSettings(http2.Setting{ID: http2.SettingMaxHeaderListSize}))
		require.Equal(t, "5", p.response(p.call("Text")).status())
	})
}

func TestBinaryMetadataMayBeJoinedByCommas(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := connect(t, config())
		require.Contains(t, p.response(p.finish(p.call("Describe", "a-bin", "YQ==, Yg,", "a-bin", "Yw"), framed(""))).Data, `a-bin=["a" "b" "" "c"]`)
		require.Equal(t, "13", p.response(p.call("Describe", "a-bin", "YQ,*")).status())
		require.Equal(t, "13", p.response(p.call("Describe", "a-bin", strings.Repeat(",", 3000))).status())
	})
}

// A proxy's calls for different principals share a connection, so no header of a call may reach a later one.
func TestACallHasOnlyItsOwnHeaders(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		describe := func(p *peer, headers []string) string {
			a := p.response(p.finish(p.call("Describe", headers...), framed("")))
			return a.status() + a.Data
		}
		shared := connect(t, config())
		for _, headers := range [][]string{
			{"a", "1"}, {"a", "1"}, {"a", "2"}, {"b", "2"}, {}, {"a", "1", "b", "2"}, {"a", "1", "a", "1"}, {"a", "1"},
			{"a", strings.Repeat("x", 1100)}, {"a", "1"}, {"user-agent", "1"}, {"user-agent", "2"},
			{"grpc-timeout", "soon"}, {"grpc-timeout", "1H"}, {"grpc-timeout", "2H"}, {"a-bin", "*"}, {"a-bin", "*"}, {"a-bin", "YQ"},
		} {
			require.Equal(t, describe(connect(t, config()), headers), describe(shared, headers), headers)
		}
	})
}

func TestCompressionIsNegotiated(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := connect(t, config())
		refused := p.response(p.call("Echo", "grpc-encoding", "deflate"))
		require.Equal(t, "12", refused.status())
		require.Equal(t, []string{"identity,gzip"}, refused.Trailer["grpc-accept-encoding"])

		for accepted, want := range map[string]string{"identity, deflate, gzip": gzipped("a"), "identity": framed("a"), "gzip2": framed("a"), "": framed("a")} {
			a := p.response(p.finish(p.call("Echo", "grpc-encoding", "gzip", "grpc-accept-encoding", accepted), gzipped("a")))
			require.Equal(t, want, a.Data, accepted)
			require.Equal(t, want == gzipped("a"), a.Header["grpc-encoding"] != nil, accepted)
		}
	})
}
