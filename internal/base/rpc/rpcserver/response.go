package rpcserver

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/pkg/apierr"
)

const (
	detailsHeader = "grpc-status-details-bin"

	// ownFieldBytes is the part of the client's limit on headers that is reserved for the protocol's short fields, and the reason.
	ownFieldBytes = 256
	// maxErrorBytes limits an error's text and details for every client. nginx accepts 4 KiB of headers, and does not
	// announce that.
	maxErrorBytes = 3584
)

// headerBlock gathers the encoded fields of one header or trailer.
type headerBlock struct{ queue }

func (b *headerBlock) Write(field []byte) (int, error) { return copy(b.extend(len(field)), field), nil }

// putHeader adds the header of the response, unless it has been sent.
func (st *stream) putHeader() {
	if st.isHeaderSent {
		return
	}
	c := st.conn
	st.encodeOpening(http.StatusOK)
	if st.compressor != nil {
		c.encode(field("grpc-encoding", st.compressor.Name()))
	}
	c.encode(st.header...)
	c.putBlock(st.id, 0)
	st.isHeaderSent = true
	st.header = nil
}

// putTrailer adds the last frames of a call. A call without header metadata and messages gets only a trailer.
func (st *stream) putTrailer(httpStatus int, s *status.Status) {
	c := st.conn
	if len(st.header) > 0 {
		st.putHeader()
	}
	if !st.isHeaderSent {
		st.encodeOpening(httpStatus)
	}
	c.encode(field("grpc-status", strconv.Itoa(int(s.Code()))))
	if s.Code() != codes.OK {
		p := s.Proto()
		info, _ := apierr.From(s.Err())
		// A call that a proxy passes through has the node's trailer, whose fields would appear twice.
		st.trailer = slices.DeleteFunc(st.trailer, func(f hpack.HeaderField) bool {
			return f.Name == ReasonTrailer || f.Name == detailsHeader && len(p.GetDetails()) > 0
		})
		c.encode(field(ReasonTrailer, ReasonOf(info)))
		c.encode(fitError(p, min(c.maxHeaderBytes-ownFieldBytes-sizeOf(st.trailer), maxErrorBytes))...)
	}
	c.encode(st.trailer...)
	c.putBlock(st.id, http2.FlagHeadersEndStream)
	if !st.isHalfClosed {
		c.putNumber(http2.FrameRSTStream, st.id, uint32(http2.ErrCodeNo)) // the client may stop sending
	}
}

// fitError returns the text and the details of p in at most limit bytes, and changes p to that end. Programs act on the
// details, so it shortens the text first. Errors can be long because they quote the request.
func fitError(p *spb.Status, limit int) []hpack.HeaderField {
	const ellipsis = "..."
	text := strings.ToValidUTF8(p.GetMessage(), "\uFFFD")
	p.Message = text
	if fields := errorFields(p); sizeOf(fields) <= limit {
		return fields
	}
	p.Message = ellipsis
	if sizeOf(errorFields(p)) > limit {
		p.Details = nil
	}
	p.Message = text
	for {
		if fields := errorFields(p); sizeOf(fields) <= limit {
			return fields
		}
		if text == "" || limit < 0 {
			return nil
		}
		text = strings.ToValidUTF8(text[:min(len(text), limit)*3/4], "")
		p.Message = text + ellipsis
	}
}

// errorFields returns the text and the details of p.
func errorFields(p *spb.Status) []hpack.HeaderField {
	fields := []hpack.HeaderField{field("grpc-message", percentEncode(p.GetMessage()))}
	if len(p.GetDetails()) > 0 {
		details, _ := proto.Marshal(p) // fails only for a text that is not UTF-8
		fields = append(fields, field(detailsHeader, string(details)))
	}
	return fields
}

// sizeOf returns the size of fields as HTTP/2 counts it.
func sizeOf(fields []hpack.HeaderField) (size int) {
	for _, f := range fields {
		size += int(f.Size())
	}
	return size
}

// encodeOpening encodes the fields with which every response begins.
func (st *stream) encodeOpening(httpStatus int) {
	code := "200"
	if httpStatus != http.StatusOK {
		code = strconv.Itoa(httpStatus)
	}
	st.conn.encode(field(":status", code))
	st.conn.encode(field("content-type", st.contentType))
}

// encode adds fields to the block.
func (c *Conn) encode(fields ...hpack.HeaderField) {
	for _, f := range fields {
		_ = c.encoder.WriteField(f) // headerBlock never fails
	}
}

// field returns a header field, with a binary value in base64.
func field(name, value string) hpack.HeaderField {
	if strings.HasSuffix(name, "-bin") {
		value = base64.RawStdEncoding.EncodeToString([]byte(value))
	}
	return hpack.HeaderField{Name: name, Value: value}
}

// appendMetadata appends the fields of md. It skips the names that the protocol reserves.
func appendMetadata(fields []hpack.HeaderField, md metadata.MD) []hpack.HeaderField {
	for name, values := range md {
		if isReserved(name) {
			continue
		}
		for _, value := range values {
			fields = append(fields, field(name, value))
		}
	}
	return fields
}

// putBlock adds the encoded fields as a HEADERS frame, and as many CONTINUATION frames as they need.
func (c *Conn) putBlock(id uint32, flags http2.Flags) {
	kind := http2.FrameHeaders
	for c.block.len() > 0 {
		size := min(c.block.len(), maxFrameBytes)
		if size == c.block.len() {
			flags |= http2.FlagHeadersEndHeaders
		}
		copy(c.putFrame(kind, flags, id, size), c.block.bytes())
		c.block.consume(size)
		kind = http2.FrameContinuation
		flags = 0
	}
	c.earlyPings = -1
}

// percentEncode returns text in the form of the header grpc-message.
func percentEncode(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
