package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/wire/authtoken"
)

// The limits of a frame (KF9).
const (
	frameBytesAnonymous = authtoken.SizeWithHeaders
	frameBytesDecoded   = 4 << 20
	frameBytesPipelined = 100 << 20
	// frameItemBytes covers an item of an array, decoded and in the call to a node.
	frameItemBytes = 256
)

// Read reads a part of a frame that has begun.
func (c *conn) Read(b []byte) (int, error) {
	if c.in.Buffered() > 0 {
		n, err := c.in.Read(b)
		c.reads.count(n)
		return n, err
	}
	return c.reads.watch(c.in.Read, b, membudget.Requests)
}

// readHeader reads a frame up to its body.
func (c *conn) readHeader() (*request, error) {
	c.reads.reset()
	var head [10]byte
	if _, err := io.ReadFull(c, head[:4]); err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(head[:]))
	switch {
	case size > frameBytesPipelined:
		return nil, explainFrameSize(head[:4], size)
	case size > frameBytesAnonymous && c.ctx == nil && !c.awaitsToken():
		return nil, fmt.Errorf("a frame of %d bytes exceeds the limit of %d before authentication: %w", size, frameBytesAnonymous, errNeedsSASL)
	}
	r := &request{Server: c.server, conn: c, principal: c.principal, clientID: c.lastClientID, body: io.LimitedReader{R: c, N: size}}
	r.usage = beginUsage(4 + size)
	if c.sasl == saslAwaitsBareToken {
		r.api = c.server.apiOf(kmsg.SASLAuthenticate)
		r.isBare = true
		return r, nil
	}
	if err := r.readFull(head[:]); err != nil {
		return nil, err
	}
	fields := kbin.Reader{Src: head[:]}
	key := kmsg.Key(fields.Int16())
	r.version = fields.Int16()
	r.correlation = fields.Int32()
	if err := r.readClientID(int(fields.Int16())); err != nil {
		return nil, err
	}
	r.api = c.server.apiOf(key)
	if err := r.checkAPI(key); err != nil {
		return nil, err
	}
	r.isFlexible = newMessage(key, r.version).IsFlexible()
	if r.isFlexible {
		return r, r.skipHeaderTags()
	}
	return r, nil
}

// explainFrameSize names the protocol that a client seems to speak instead.
func explainFrameSize(prefix []byte, size int64) error {
	const tlsHandshake = 0x16
	switch {
	case prefix[0] == tlsHandshake:
		return errors.New("the client uses TLS, but this listener has none: set its security.protocol to PLAINTEXT or SASL_PLAINTEXT")
	case 'A' <= prefix[0] && prefix[0] <= 'Z':
		return fmt.Errorf("the client sends %q, but this port serves only Kafka's protocol: HTTP and gRPC are at listener.address", prefix)
	}
	return fmt.Errorf("a frame of %d bytes exceeds the limit of %d: lower the client's max.request.size", size, frameBytesPipelined)
}

func (r *request) checkAPI(key kmsg.Key) error {
	switch table := r.Relay.Tables.Load(); {
	case table.TooOld != nil: // Kafka has no error code for that, so the connection closes, and the log has the remedy
		return table.TooOld
	case r.api == nil:
		return fmt.Errorf("logd does not serve the request %s (key %d)", key.Name(), key)
	case r.version < r.api.min, r.version > r.api.max && key != kmsg.ApiVersions:
		return fmt.Errorf("logd serves %s in the versions %d to %d, not %d: let the client negotiate its versions", key.Name(), r.api.min, r.api.max, r.version)
	case r.conn.ctx == nil && !r.api.isOpen:
		return errNeedsSASL
	case !r.api.isOpen:
		return r.conn.checkExpiry(key)
	}
	return nil
}

func newMessage(key kmsg.Key, version int16) kmsg.Request {
	req := key.Request()
	req.SetVersion(version)
	return req
}

var errShortFrame = errors.New("the frame ends within its header")

func (r *request) readFull(b []byte) error {
	if int64(len(b)) > r.body.N {
		return errShortFrame
	}
	_, err := io.ReadFull(&r.body, b)
	return err
}

// ReadByte reads a byte of the header.
func (r *request) ReadByte() (byte, error) {
	var b [1]byte
	err := r.readFull(b[:])
	return b[0], err
}

// readClientID keeps only the beginning of a long id, which appears in the log and in members' ids.
func (r *request) readClientID(length int) error {
	id := make([]byte, max(length, 0))
	if err := r.readFull(id); err != nil {
		return err
	}
	if string(id) != r.clientID {
		r.clientID = strings.Clone(shorten(string(id)))
		r.conn.lastClientID = r.clientID
	}
	return nil
}

func (r *request) skipHeaderTags() error {
	const maxTags = 100
	count, err := binary.ReadUvarint(r)
	if err != nil {
		return err
	}
	if count > maxTags {
		return fmt.Errorf("a header has %d tagged fields, which exceeds the limit of %d", count, maxTags)
	}
	for range count {
		_, numberErr := binary.ReadUvarint(r)
		size, sizeErr := binary.ReadUvarint(r)
		if err := cmp.Or(numberErr, sizeErr); err != nil {
			return err
		}
		if size > uint64(r.body.N) {
			return errShortFrame
		}
		if _, err := io.CopyN(io.Discard, &r.body, int64(size)); err != nil {
			return err
		}
	}
	return nil
}

// decode reads the body into a message.
func (r *request) decode(account *membudget.Account) (kmsg.Request, error) {
	size := int(r.body.N)
	if size > frameBytesDecoded {
		return nil, fmt.Errorf("a request of %d bytes exceeds the limit of %d: name fewer topics or members in one", size, frameBytesDecoded)
	}
	// Small requests never wait, so that heartbeats pass large uploads.
	if size > membudget.SmallBytes {
		if err := r.decoded.WaitBriefly(r.conn.ending, 2*size); err != nil {
			return nil, err
		}
	}
	body := make([]byte, size)
	if err := r.readFull(body); err != nil {
		return nil, err
	}
	req := newMessage(r.api.key, r.version)
	switch {
	case r.isBare:
		return &kmsg.SASLAuthenticateRequest{SASLAuthBytes: body}, nil
	case r.api.key == kmsg.ApiVersions:
		return req, nil // its body changes no response, and a newer version's cannot be decoded
	}
	items, err := countItems(req, body)
	if err != nil {
		return nil, err
	}
	if err := r.reserveItems(account, size, items); err != nil {
		return nil, err
	}
	return req, req.ReadFrom(body)
}

// reserveItems extends the reservation of a frame to its decoded items.
func (r *request) reserveItems(account *membudget.Account, size, items int) error {
	total := 2*size + items*frameItemBytes
	if size <= membudget.SmallBytes {
		r.decoded.Set(total)
		return nil
	}
	if r.decoded.Try(total) {
		return nil
	}
	// Frames that kept their Requests while they wait for more could wait for each other.
	frame := account.Reserve(membudget.Windows)
	defer frame.Release()
	if err := frame.Require(size); err != nil {
		return err
	}
	return r.decoded.WaitBriefly(r.conn.ending, total)
}

// write sends a response with its header.
func (r *request) write(resp response) error {
	frame := make([]byte, 4, 256)
	if !r.isBare {
		frame = kbin.AppendInt32(frame, r.correlation)
	}
	// A client reads the response to ApiVersions before it knows which headers the broker has.
	if r.isFlexible && r.api.key != kmsg.ApiVersions {
		frame = append(frame, 0)
	}
	if ready, isEncoded := resp.(*encoded); isEncoded {
		return r.writeEncoded(frame, ready)
	}
	resp.SetVersion(r.version)
	frame = resp.AppendTo(frame)
	r.beginFrame(frame, len(frame))
	r.memory.Set(cap(frame))
	for step := range slices.Chunk(frame, stallStepBytes) {
		if err := r.writeStep(step); err != nil {
			return err
		}
	}
	return nil
}

// writeEncoded sends the pieces of a response, and releases them. Each write has many pieces, since it costs a system
// call. They are joined in one small buffer, which stays in the processor's cache.
func (r *request) writeEncoded(header []byte, body *encoded) error {
	defer body.release()
	unsent := append(net.Buffers{header}, body.pieces...)
	size := totalBytes(unsent)
	r.beginFrame(header, size)
	step := buffers.Pool.Get(min(size, stallStepBytes))
	defer buffers.Pool.Put(step)
	r.memory.Set(body.memory + cap(*step))
	for len(unsent) > 0 {
		n, _ := unsent.Read(*step) // its only error is the end
		if len(unsent) == 0 {
			// A client that leaves a small response unread should keep only one copy of it.
			body.release()
			r.memory.Set(cap(*step))
		}
		if err := r.writeStep((*step)[:n]); err != nil {
			return err
		}
	}
	return nil
}

// beginFrame puts the size of a frame into its header, and starts the client's time for reading it.
func (r *request) beginFrame(header []byte, size int) {
	binary.BigEndian.PutUint32(header, uint32(size-4))
	r.usage.responseBytes = size
	r.conn.writes.reset()
}

func (r *request) writeStep(step []byte) error {
	_, err := r.conn.writes.watch(r.conn.secure.Write, step, r.memory.Use())
	return err
}
