package rpcserver_test

import (
	"encoding/binary"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/testutil/http2test"
)

const (
	frameBytes    = 16 << 10
	initialWindow = 1<<16 - 1
	pipeBytes     = 32 << 10 // what a connection holds in each direction
)

// peer is a client that writes any frames. It records what the server sends, and fails the test if the server breaks a
// rule of HTTP/2. Use it in a bubble. It ignores write errors, since the server may have closed the connection.
type peer struct {
	t    *testing.T
	conn net.Conn
	*http2.Framer
	server     *rpcserver.Server
	remote     *rpcserver.Conn // the server's side
	next       uint32          // the id of the next call
	tableBytes uint32          // of the header table, from listen on

	mu                       sync.Mutex // guards the rest
	responses                map[uint32]*response
	connWindow, streamWindow int64   // for the server; streamWindow as of the last acknowledged settings
	settings                 []int64 // the stream windows of the settings that wait for an acknowledgement; -1: unchanged
	goAways                  []goAway
	pings                    [][8]byte // that the server has sent, without its responses
	pongs                    int
	isClosed                 bool
}

// response is what the server has sent on a stream.
type response struct {
	Header, Trailer map[string][]string
	Data            string
	Reset           string // the code of the first RST_STREAM

	granted int64 // the window that the peer has added, minus what the server has used
	credit  int   // the window that the server has added
}

func (a response) status() string { return append(a.Trailer["grpc-status"], "")[0] }
func (a response) isOver() bool   { return a.Trailer != nil || a.Reset != "" }

type goAway struct {
	last uint32
	code http2.ErrCode
	why  string
}

// dial returns a peer that has sent nothing, and does not read.
func dial(t *testing.T, lis *bufconn.Listener) *peer {
	conn, err := lis.Dial()
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	p := &peer{t: t, conn: conn, Framer: http2.NewFramer(conn, nil), next: 1, tableBytes: 4096, responses: map[uint32]*response{}, connWindow: initialWindow, streamWindow: initialWindow}
	p.AllowIllegalWrites = true
	return p
}

// silentPeer starts a server, and returns a peer of it that has sent nothing, and does not read.
func silentPeer(t *testing.T, cfg rpcserver.Config) *peer {
	before := lent.Load()
	t.Cleanup(func() { require.Equal(t, before, lent.Load(), "the server frees each message") })
	lis, opened := bufconn.Listen(pipeBytes), make(chan *rpcserver.Conn, 1)
	cfg.Opened = func(c *rpcserver.Conn) func() { opened <- c; return func() {} }
	server, _ := rpcservertest.Serve(t, cfg, lis)
	p := dial(t, lis)
	p.server, p.remote = server, <-opened
	return p
}

// connect starts a server, and returns a peer that has finished the handshake and reads.
func connect(t *testing.T, cfg rpcserver.Config) *peer { return silentPeer(t, cfg).hello().listen() }

func (p *peer) hello() *peer {
	_, _ = p.conn.Write([]byte(http2.ClientPreface))
	p.setWindow(-1)
	return p
}

// listen starts to read.
func (p *peer) listen() *peer {
	frames := http2.NewFramer(nil, p.conn)
	frames.SetMaxReadFrameSize(frameBytes)
	frames.ReadMetaHeaders = hpack.NewDecoder(p.tableBytes, nil)
	go func() { // ends with the connection
		for {
			f, err := frames.ReadFrame()
			p.mu.Lock()
			switch err.(type) { //nolint:errorlint // the framer does not wrap these
			case nil:
				p.record(f)
			case http2.ConnectionError, http2.StreamError:
				p.t.Errorf("the server sent a malformed frame: %v", err)
			}
			p.isClosed = err != nil
			p.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	synctest.Wait()
	return p
}

// stream returns the record of a stream. mu is held.
func (p *peer) stream(id uint32) *response {
	if p.responses[id] == nil {
		p.responses[id] = new(response)
	}
	return p.responses[id]
}

func (p *peer) record(frame http2.Frame) {
	a := p.stream(frame.Header().StreamID)
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		fields := map[string][]string{}
		for _, field := range f.Fields {
			fields[field.Name] = append(fields[field.Name], field.Value)
		}
		if a.Trailer != nil || a.Header != nil && !f.StreamEnded() || (a.Header == nil) != (f.PseudoValue("status") != "") {
			p.t.Errorf("the headers %v are out of order after %+v", fields, a)
		}
		if f.StreamEnded() {
			a.Trailer = fields
		} else {
			a.Header = fields
		}
	case *http2.DataFrame:
		a.Data += string(f.Data())
		a.granted -= int64(f.Length)
		p.connWindow -= int64(f.Length)
		if a.Header == nil || a.Trailer != nil || p.streamWindow+a.granted < 0 || p.connWindow < 0 {
			p.t.Errorf("%v is out of order or beyond the windows %d and %d", f, p.streamWindow+a.granted, p.connWindow)
		}
	case *http2.RSTStreamFrame:
		if a.Reset == "" {
			a.Reset = f.ErrCode.String()
		}
	case *http2.WindowUpdateFrame:
		a.credit += int(f.Increment)
	case *http2.GoAwayFrame:
		if n := len(p.goAways); n > 0 && f.LastStreamID > p.goAways[n-1].last {
			p.t.Errorf("GOAWAY names the stream %d after %d", f.LastStreamID, p.goAways[n-1].last)
		}
		p.goAways = append(p.goAways, goAway{f.LastStreamID, f.ErrCode, string(f.DebugData())})
	case *http2.PingFrame:
		if f.IsAck() {
			p.pongs++
		} else {
			p.pings = append(p.pings, f.Data)
		}
	case *http2.SettingsFrame:
		if f.IsAck() && len(p.settings) > 0 {
			if p.settings[0] >= 0 {
				p.streamWindow = p.settings[0]
			}
			p.settings = p.settings[1:]
		}
	}
}

// setWindow sends settings with the initial window of streams or, for -1, empty settings.
func (p *peer) setWindow(n int64) {
	p.mu.Lock()
	p.settings = append(p.settings, n)
	p.mu.Unlock()
	if n < 0 {
		_ = p.WriteSettings()
	} else {
		_ = p.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(n)})
	}
}

// grant adds n bytes to the window of a stream or, for the id 0, of the connection.
func (p *peer) grant(id, n uint32) {
	p.mu.Lock()
	if id == 0 {
		p.connWindow += int64(n)
	} else {
		p.stream(id).granted += int64(n)
	}
	p.mu.Unlock()
	_ = p.WriteWindowUpdate(id, n)
}

// open begins a call with a header block.
func (p *peer) open(block []byte) uint32 {
	p.next += 2
	_ = http2test.WriteBlock(p.Framer, p.next-2, block)
	return p.next - 2
}

// call begins a call of the service "t".
func (p *peer) call(method string, more ...string) uint32 {
	return p.open(http2test.Headers("/t/"+method, more...))
}

// send sends data, whatever the windows are.
func (p *peer) send(id uint32, data string) uint32 {
	for piece := range slices.Chunk([]byte(data), frameBytes) {
		_ = p.WriteData(id, false, piece)
	}
	return id
}

// finish sends data and ends the stream.
func (p *peer) finish(id uint32, data string) uint32 {
	_ = p.WriteData(p.send(id, data), true, nil)
	return id
}

// state is what a peer has seen of its connection.
type state struct {
	goAways  []goAway
	pings    [][8]byte
	pongs    int
	isClosed bool
}

// state waits until the server has nothing more to do.
func (p *peer) state() state {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return state{slices.Clone(p.goAways), slices.Clone(p.pings), p.pongs, p.isClosed}
}

// response waits until the server has nothing more to do, and returns what it has sent on a stream.
func (p *peer) response(id uint32) response {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	a := *p.stream(id)
	a.Header, a.Trailer = maps.Clone(a.Header), maps.Clone(a.Trailer)
	return a
}

// usage waits until the server has nothing more to do, and returns what it holds for the peer.
func (p *peer) usage() rpcserver.Usage {
	synctest.Wait()
	return p.remote.Usage()
}

// requireServing checks that a call succeeds.
func (p *peer) requireServing() {
	p.t.Helper()
	a := p.response(p.finish(p.call("Echo"), framed("ok")))
	require.Equal(p.t, framed("ok"), a.Data)
	require.Equal(p.t, "0", a.status())
}

// prefix returns what precedes a message of that size.
func prefix(format byte, size int) string {
	return string(binary.BigEndian.AppendUint32([]byte{format}, uint32(size)))
}

// framed returns a message with its prefix.
func framed(text string) string { return prefix(0, len(text)) + text }
