package raftnet

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// After the preface, a connection carries the RPCs of raft.NetworkTransport. Responses come in the order of their
// requests. Each value is the MessagePack form of the library's type.
//
//	request:  kind u8 | request | for InstallSnapshot, the checkpoint
//	response: error text, "" for none | response, or nil
const (
	kindAppendEntries byte = iota
	kindRequestVote
	kindInstallSnapshot
	kindTimeoutNow
	kindRequestPreVote
)

// maxRequestBytes bounds the encoded request of a peer: the largest entry, and space for all other fields.
const maxRequestBytes = commitlog.MaxEntryBytes + maxAppendBytes

var errRequestSize = fmt.Errorf("request is larger than %d bytes", maxRequestBytes)

// The settings of a wire that responds to requests, and of one that sends entries.
var responseSettings, entrySettings = newCodecSettings(1 << 10), newCodecSettings(256 << 10)

// codecSettings configure an encoder and a decoder. They are shared, since they cache how each type is coded.
type codecSettings struct{ enc, dec codec.MsgpackHandle }

// newCodecSettings returns settings with which a message is written in pieces of that size.
func newCodecSettings(writeBytes int) *codecSettings {
	s := new(codecSettings)
	s.enc.WriterBufferSize = writeBytes
	s.enc.TimeNotBuiltin = true // the form in which the library sends times
	// By default the decoder would copy an entry again after each 256 KiB of it.
	s.dec.MaxInitLen = record.MaxKafkaBatch + entry.FullBytes
	s.dec.ErrorIfNoArrayExpand = true // see entrySlots
	return s
}

// wire reads and writes RPCs on one connection. One goroutine may read while another writes.
type wire struct {
	conn net.Conn

	from  source
	r     *bufio.Reader // small, so that the data of large entries bypasses it
	dec   *codec.Decoder
	slots *entrySlots // nil before the first AppendEntries

	w   *bufio.Writer // joins the parts of a small message; large pieces bypass it
	enc *codec.Encoder
}

// source reads a connection up to the limit of the current request. It keeps its error, which the decoder would
// turn into text and report as malformed data.
type source struct {
	conn io.Reader
	left int64
	err  error
}

// Read implements io.Reader.
func (s *source) Read(b []byte) (n int, err error) {
	if s.left == 0 {
		s.err = errRequestSize
		return 0, s.err
	}
	n, s.err = s.conn.Read(b[:min(int64(len(b)), s.left)])
	s.left -= int64(n)
	return n, s.err
}

func newWire(conn net.Conn, s *codecSettings) *wire {
	w := &wire{conn: conn, from: source{conn: conn, left: math.MaxInt64}, w: bufio.NewWriter(conn)}
	w.r = bufio.NewReader(&w.from)
	w.dec = codec.NewDecoder(w.r, &s.dec)
	w.enc = codec.NewEncoder(w.w, &s.enc)
	return w
}

// readRequest waits for the next request, without a deadline. It returns io.EOF if the peer closes the
// connection first.
func (w *wire) readRequest() (raft.WithRPCHeader, error) {
	w.from.left = maxRequestBytes
	kind, err := w.r.ReadByte()
	if err != nil {
		return nil, err
	}
	var req raft.WithRPCHeader
	switch kind {
	case kindAppendEntries:
		req = new(raft.AppendEntriesRequest)
	case kindRequestVote:
		req = new(raft.RequestVoteRequest)
	case kindInstallSnapshot:
		req = new(raft.InstallSnapshotRequest)
	case kindTimeoutNow:
		req = new(raft.TimeoutNowRequest)
	case kindRequestPreVote:
		req = new(raft.RequestPreVoteRequest)
	default:
		return nil, fmt.Errorf("request of unknown kind %d", kind)
	}
	if err := w.decode(req); err != nil {
		return nil, fmt.Errorf("read %T: %w", req, cmp.Or(w.from.err, err))
	}
	return req, nil
}

// decode reads the fields of a request into req.
func (w *wire) decode(req raft.WithRPCHeader) error {
	entries, ok := req.(*raft.AppendEntriesRequest)
	if !ok {
		return w.dec.Decode(req)
	}
	if w.slots == nil {
		w.slots = newEntrySlots()
	}
	return w.slots.decode(w.dec, entries)
}

// writeResponse sends the response to the oldest pending request.
func (w *wire) writeResponse(resp raft.RPCResponse) error {
	text := ""
	if resp.Error != nil {
		text = resp.Error.Error()
	}
	if err := w.conn.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return err
	}
	if err := w.enc.Encode(text); err != nil {
		return err
	}
	return w.flush(resp.Response)
}

// writeEntries sends an AppendEntries, and does not wait for its response.
func (w *wire) writeEntries(req *raft.AppendEntriesRequest) error {
	if err := w.conn.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return err
	}
	if err := w.w.WriteByte(kindAppendEntries); err != nil {
		return err
	}
	return w.flush(req)
}

// flush encodes the last value of a message, and sends the message.
func (w *wire) flush(last any) error {
	if err := w.enc.Encode(last); err != nil {
		return err
	}
	return w.w.Flush()
}

// readResponse waits for the response to the oldest pending AppendEntries.
func (w *wire) readResponse() (resp raft.AppendEntriesResponse, err error) {
	if err := w.conn.SetReadDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return resp, err
	}
	var text string
	if err := w.dec.Decode(&text); err != nil {
		return resp, err
	}
	if text != "" {
		return resp, errors.New(text)
	}
	err = w.dec.Decode(&resp)
	return resp, err
}
