package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/logd-io/logd/internal/proxy/protocols/httpdoor"
)

// Limits on what a client may send before its first request is known.
const (
	maxEarlyBytes = 256 << 10
	maxEarlyPings = 16
)

// errUnused ends a connection on which no request came. That is not a failure: clients connect in advance.
var errUnused = errors.New("the client has made no request")

// firstRequest reads an HTTP/2 connection up to its first request, and reports whether that is a gRPC call. The
// returned connection replays the bytes read, so a server can treat it as a new connection.
//
// Some clients wait for the server's settings, so firstRequest sends some. It removes the client's
// acknowledgement, which net/http would refuse. gRPC ignores an acknowledgement that comes later.
func firstRequest(conn net.Conn, maxStreams int) (_ net.Conn, isGRPC bool, err error) {
	var replay bytes.Buffer
	// All that is read stays in memory, so a client that never makes a request needs a limit.
	in := io.TeeReader(io.LimitReader(conn, maxEarlyBytes), &replay)
	frames := http2.NewFramer(conn, in)
	frames.SetMaxReadFrameSize(16 << 10)                 // HTTP/2's initial value
	frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil) // HTTP/2's initial table size
	frames.MaxHeaderListSize = maxEarlyBytes
	settings := []http2.Setting{
		{ID: http2.SettingMaxConcurrentStreams, Val: uint32(maxStreams)},
		// net/http sends this one later. curl ends the connection unless the first settings have had it too (RFC 9218).
		{ID: http2.SettingNoRFC7540Priorities, Val: 1},
	}
	if err := frames.WriteSettings(settings...); err != nil {
		return nil, false, err
	}
	if _, err := io.CopyN(io.Discard, in, int64(len(preface))); err != nil {
		return nil, false, err
	}
	if replay.String() != preface {
		return nil, false, fmt.Errorf("this is not HTTP/2: %q", replay.String())
	}
	var hasRequest, acked bool
	pings := 0
	for !isGRPC && (!hasRequest || !acked) {
		before := replay.Len()
		frame, err := frames.ReadFrame()
		if !hasRequest && (errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.EOF)) {
			// After GOAWAY, the client repeats a request that it has just sent.
			return nil, false, errors.Join(errUnused, conn.SetWriteDeadline(time.Now().Add(time.Second)), frames.WriteGoAway(0, http2.ErrCodeNo, nil))
		}
		switch f := frame.(type) {
		case *http2.MetaHeadersFrame:
			if err == nil && !hasRequest {
				hasRequest = true
				isGRPC = slices.ContainsFunc(f.Fields, isGRPCType)
			}
		case *http2.SettingsFrame:
			if f.IsAck() {
				acked = true
				replay.Truncate(before)
			}
		case *http2.PingFrame:
			pings++
			if !f.IsAck() && pings <= maxEarlyPings {
				// The server would otherwise acknowledge the ping a second time.
				replay.Truncate(before)
				err = frames.WritePing(true, f.Data)
			}
		}
		if err != nil {
			return nil, false, err
		}
	}
	return &replayConn{conn, replay.Bytes()}, isGRPC, nil
}

func isGRPCType(f hpack.HeaderField) bool {
	return f.Name == "content-type" && httpdoor.IsGRPCType(f.Value)
}
