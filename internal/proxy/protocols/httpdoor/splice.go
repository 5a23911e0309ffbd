package httpdoor

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"strconv"
)

// splicer keeps values above 1 MiB out of a response's JSON while that is built. Escaped, a value of 8 MiB can take 48 MiB,
// and the encoder's buffer twice that. So the text gets a short marker in its place:
//
//	{"offset":7,"value":"KQ3T…X2.0"}
//
// When the response is sent, each marker is replaced by its value, piece by piece. The zero value is ready.
type splicer struct {
	prefix string // of all markers; random, so that no user's text can pose as one
	values []splicedValue
}

type splicedValue struct {
	bytes      []byte
	isEmbedded bool // it is JSON, and stays as it is
}

// add returns the marker for a value, which must stay valid until the response is sent.
func (s *splicer) add(value []byte, isEmbedded bool) string {
	if s.prefix == "" {
		s.prefix = rand.Text() + "."
	}
	s.values = append(s.values, splicedValue{value, isEmbedded})
	return s.prefix + strconv.Itoa(len(s.values)-1)
}

// savedCost returns the part of a message's jsonCost that the markers save.
func (s *splicer) savedCost() (cost int) {
	for _, v := range s.values {
		cost += jsonCost(v.bytes)
	}
	return cost
}

// write writes JSON text, with the values in place of their quoted markers.
func (s *splicer) write(w io.Writer, text []byte) error {
	for {
		before, marker, isFound := bytes.Cut(text, []byte(`"`+s.prefix))
		if _, err := w.Write(before); err != nil || !isFound {
			return err
		}
		var number []byte
		number, text, _ = bytes.Cut(marker, []byte(`"`))
		index, err := strconv.Atoi(string(number))
		if err != nil {
			return err
		}
		if err := s.values[index].write(w); err != nil {
			return err
		}
	}
}

func (v splicedValue) write(w io.Writer) error {
	if v.isEmbedded {
		return writeEmbedded(w, nil, v.bytes, "")
	}
	return writeInPieces(w, new(bytes.Buffer), v.bytes, "")
}

// sendSpliced is sendAs for a body with markers.
func (x *exchange) sendSpliced(code int, contentType string, body []byte) error {
	s := &x.params.splicer
	if z := x.compressor(); z != nil {
		defer closeCompressor(z)
		x.writeHeader(code, contentType)
		_ = s.write(z, body) // fails only when the client has gone
		return nil
	}
	// Without its length, a body that was cut off would look complete to a client of HTTP/1.0. That is worth a second pass.
	var length byteCount
	if err := s.write(&length, body); err != nil {
		return err
	}
	x.w.Header().Set("Content-Length", strconv.Itoa(int(length)))
	x.writeHeader(code, contentType)
	if x.r.Method != http.MethodHead {
		_ = s.write(x.w, body) // fails only when the client has gone
	}
	return nil
}

// byteCount is a writer that only counts.
type byteCount int

func (n *byteCount) Write(b []byte) (int, error) {
	*n += byteCount(len(b))
	return len(b), nil
}
