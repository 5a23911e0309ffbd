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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const detailsHeader = "grpc-status-details-bin"

// headerBlock gathers the encoded fields of one header or trailer.
type headerBlock struct{ queue }

func (b *headerBlock) Write(field []byte) (int, error) { return copy(b.extend(len(field)), field), nil }

// putHeader adds the header of the answer, unless it has been sent.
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
	st.isHeaderSent, st.header = true, nil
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
		c.encode(field("grpc-message", percentEncode(s.Message())))
		if p := s.Proto(); len(p.GetDetails()) > 0 {
			p.Message = strings.ToValidUTF8(p.GetMessage(), "\uFFFD")
			details, _ := proto.Marshal(p) // fails only for a text that is not UTF-8
			c.encode(field(detailsHeader, string(details)))
			st.trailer = slices.DeleteFunc(st.trailer, func(f hpack.HeaderField) bool { return f.Name == detailsHeader })
		}
	}
	c.encode(st.trailer...)
	c.putBlock(st.id, http2.FlagHeadersEndStream)
	if !st.isHalfClosed {
		c.putNumber(http2.FrameRSTStream, st.id, uint32(http2.ErrCodeNo)) // the client may stop sending
	}
}

// encodeOpening encodes the fields with which every answer begins.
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
	for kind := http2.FrameHeaders; c.block.len() > 0; kind, flags = http2.FrameContinuation, 0 {
		size := min(c.block.len(), maxFrameBytes)
		if size == c.block.len() {
			flags |= http2.FlagHeadersEndHeaders
		}
		c.block.consume(copy(c.putFrame(kind, flags, id, size), c.block.bytes()))
	}
	c.earlyPings = -1
}

// percentEncode returns text in the form of the header grpc-message.
func percentEncode(text string) string {
	var b strings.Builder
	for _, c := range []byte(strings.ToValidUTF8(text, "\uFFFD")) {
		if c < ' ' || c > '~' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
