package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/limits/membudget"
)

// The limits of a frame (KF9).
const (
	frameBytesAnonymous = 16 << 10
	frameBytesDecoded   = 4 << 20
	frameBytesPipelined = 100 << 20
	// frameItemBytes covers an item of an array, decoded and in the call to a node.
	frameItemBytes = 256
)

var errOldFormat = errors.New("the cluster has not switched to format 4, which Kafka's protocol needs: upgrade all nodes, and run logd operator upgrade")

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
	case size > frameBytesAnonymous && c.ctx == nil:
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
	switch {
	case r.Relay.Tables.Load().LacksKafka:
		return errOldFormat
	case r.api == nil:
		return fmt.Errorf("logd does not serve the request %s (key %d)", key.Name(), key)
	case r.version < r.api.min, r.version > r.api.max && key != kmsg.ApiVersions:
		return fmt.Errorf("logd serves %s in the versions %d to %d, not %d: let the client negotiate its versions", key.Name(), r.api.min, r.api.max, r.version)
	case r.conn.ctx == nil && !r.api.isOpen:
		return errNeedsSASL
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
	ready, isEncoded := resp.(*encoded)
	if isEncoded && ready.free != nil {
		defer ready.free()
	}
	var rest []byte
	if isEncoded && len(ready.body) > membudget.SmallBytes {
		rest = ready.body
	} else {
		resp.SetVersion(r.version)
		frame = resp.AppendTo(frame)
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4+len(rest)))
	r.memory.Set(cap(frame) + cap(rest))
	r.usage.responseBytes = len(frame) + len(rest)

	c := r.conn
	c.writes.reset()
	for _, piece := range [][]byte{frame, rest} {
		for step := range slices.Chunk(piece, stallStepBytes) {
			if _, err := c.writes.watch(c.secure.Write, step, r.memory.Use()); err != nil {
				return err
			}
		}
	}
	return nil
}
