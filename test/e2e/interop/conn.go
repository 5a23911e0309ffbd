package interop

import (
	"bufio"
	"bytes"
	"compress/zlib"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	maxUnread = 4096             // messages of one call; more hold up the other calls
	patience  = 10 * time.Second // how long a call may outlive its context before it counts as hung
)

// Conn is a grpc.ClientConnInterface whose calls a program in another language makes. That program also enforces
// deadlines and reports cancellations. The options grpc.Header and grpc.UseCompressor have an effect.
type Conn struct {
	t        *testing.T
	commands io.Writer // a file, so each write is whole
	exited   chan struct{}
	last     atomic.Int64
	calls    sync.Map // of *call, by number
}

// Dial starts a client of the plaintext server at addr, which runs until the test ends.
func Dial(t *testing.T, l Language, addr string) *Conn {
	cmd := l.command(t, addr)
	cmd.Stderr = t.Output()
	commands, err := cmd.StdinPipe()
	require.NoError(t, err)
	events, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	c := &Conn{t: t, commands: commands, exited: make(chan struct{})}
	go c.read(bufio.NewReaderSize(events, 64<<10))
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // an earlier exit has failed the calls
		<-c.exited
		_ = cmd.Wait() // reports the kill
	})
	return c
}

// read passes the events to their calls, until the program exits.
func (c *Conn) read(events *bufio.Reader) {
	defer close(c.exited)
	for {
		line, err := events.ReadString('\n')
		if err != nil {
			return
		}
		words := strings.Split(line[:len(line)-1], " ")
		if found, ok := c.calls.Load(words[0]); assert.True(c.t, ok, "unexpected output: %.200s", line) {
			found.(*call).events <- words[1:]
		}
	}
}

// Invoke makes a unary call.
func (c *Conn) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	s := c.start(ctx, method, "unary", opts)
	if err := errors.Join(s.SendMsg(req), s.CloseSend()); err != nil {
		return err
	}
	if err := s.RecvMsg(resp); err != nil {
		return err
	}
	if err := s.RecvMsg(resp); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("the response is not followed by the status OK"), err)
	}
	return nil
}

// NewStream begins a streaming call.
func (c *Conn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.start(ctx, method, "stream", opts), nil
}

func (c *Conn) start(ctx context.Context, method, kind string, opts []grpc.CallOption) *call {
	s := &call{conn: c, ctx: ctx, number: fmt.Sprint(c.last.Add(1)), events: make(chan []string, maxUnread), header: new(metadata.MD)}
	c.calls.Store(s.number, s)
	timeout := int64(0)
	encoding := "identity"
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(1, time.Until(deadline).Milliseconds())
	}
	for _, opt := range opts {
		switch opt := opt.(type) {
		case grpc.CompressorCallOption:
			encoding = opt.CompressorType
		case grpc.HeaderCallOption:
			s.header = opt.HeaderAddr
		}
	}
	words := []any{"start", method, kind, timeout, encoding}
	md, _ := metadata.FromOutgoingContext(ctx)
	for name, values := range md {
		for _, value := range values {
			words = append(words, name+":"+base64.StdEncoding.EncodeToString([]byte(value)))
		}
	}
	s.command(words...)
	return s
}

// call is a grpc.ClientStream. RecvMsg drives it: it notes the header and the trailer, and passes on a cancellation.
type call struct {
	conn    *Conn
	ctx     context.Context //nolint:containedctx // the method Context returns it
	number  string
	events  chan []string
	header  *metadata.MD
	trailer metadata.MD
}

func (s *call) Context() context.Context     { return s.ctx }
func (s *call) Header() (metadata.MD, error) { return *s.header, nil }
func (s *call) Trailer() metadata.MD         { return s.trailer }
func (s *call) CloseSend() error             { s.command("close"); return nil }

// command writes a line to the program. If that has exited, RecvMsg says so.
func (s *call) command(words ...any) {
	fmt.Fprintln(s.conn.commands, append([]any{s.number}, words...)...)
}

func (s *call) SendMsg(m any) error {
	message, err := proto.Marshal(m.(proto.Message))
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	w := packers.Get().(*zlib.Writer)
	w.Reset(&packed)
	_, _ = w.Write(message) // writing to a buffer never fails
	_ = w.Close()
	packers.Put(w)
	s.command("send", base64.StdEncoding.EncodeToString(packed.Bytes()))
	return nil
}

var packers = sync.Pool{New: func() any {
	w, _ := zlib.NewWriterLevel(nil, zlib.BestSpeed) // fails only for an unknown level
	return w
}}

func (s *call) RecvMsg(m any) error {
	var hung <-chan time.Time
	for done := s.ctx.Done(); ; {
		select {
		case words := <-s.events:
			switch words[0] {
			case "header":
				*s.header = s.metadataOf(words[1:])
			case "message":
				return proto.Unmarshal(s.decode(words[1]), m.(proto.Message))
			default:
				s.conn.calls.Delete(s.number)
				s.trailer = s.metadataOf(words[3:])
				return s.status(words[1], string(s.decode(words[2])))
			}
		case <-done:
			done, hung = nil, time.After(patience)
			if errors.Is(s.ctx.Err(), context.Canceled) {
				s.command("cancel")
			}
		case <-hung:
			return errors.New("the call has outlived its context")
		case <-s.conn.exited:
			return errors.New("the client has exited")
		}
	}
}

// status returns the status that the library has reported, with the details from the trailer. OK is io.EOF.
func (s *call) status(codeText, text string) error {
	code, err := strconv.ParseInt(codeText, 10, 32)
	if err != nil {
		return err
	}
	if codes.Code(code) == codes.OK {
		return io.EOF
	}
	var p spb.Status
	if err := proto.Unmarshal([]byte(strings.Join(s.trailer["grpc-status-details-bin"], "")), &p); err != nil {
		return err
	}
	p.Code = int32(code)
	p.Message = text
	return status.ErrorProto(&p)
}

func (s *call) metadataOf(fields []string) metadata.MD {
	md := metadata.MD{}
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ":")
		md.Append(name, string(s.decode(value)))
	}
	return md
}

func (s *call) decode(text string) []byte {
	b, err := base64.StdEncoding.DecodeString(text)
	assert.NoError(s.conn.t, err)
	return b
}
