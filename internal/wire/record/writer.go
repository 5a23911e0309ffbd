package record

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// The leader adds these headers to each record of an append-only topic.
const (
	HeaderWriter = "logd-writer" // the principal; empty in periodic jobs and dead letters
	HeaderSalt   = "logd-salt"   // random, so that nobody can guess an erased record from its hash
)

const (
	saltBytes = 16
	// maxWriterName keeps the largest record within a batch, even as a dead letter.
	maxWriterName = 512
	// MaxWriterBytes is at least the size of both headers in a record.
	MaxWriterBytes = maxWriterName + 80
)

// IsWriterHeader reports whether AddWriter sets the header with that name. It ignores case, as HTTP and the filters of
// reads do: they would take a client's "Logd-Writer" for the true one.
func IsWriterHeader(name string) bool {
	return strings.EqualFold(name, HeaderWriter) || strings.EqualFold(name, HeaderSalt)
}

// WriterBytes returns the most by which AddWriter enlarges a record in a batch.
func WriterBytes(writer string) int {
	return len(writerHeaders(writer)) + 1 // the record's length may need another byte
}

// writerHeaders returns both headers. They end with the space for the salt.
func writerHeaders(writer string) []byte {
	if len(writer) > maxWriterName {
		// The hash keeps principals apart whose names begin alike.
		suffix := fmt.Sprintf("...%x", sha256.Sum256([]byte(writer)))
		writer = writer[:maxWriterName-len(suffix)] + suffix
	}
	return AppendHeader(AppendHeader(nil, HeaderWriter, writer), HeaderSalt, strings.Repeat("0", 2*saltBytes))
}

// AddWriter gives each stored record of p the writer's name and a new salt, in place of those that it has.
func (p *Part) AddWriter(writer string) {
	headers := writerHeaders(writer)
	salts := make([]byte, int(p.Count)*saltBytes)
	_, _ = rand.Read(salts) // it never fails
	out := make([]byte, 0, len(p.Records)+int(p.Count)*(len(headers)+1))
	rest := p.Records
	for i := range int(p.Count) {
		var rec []byte
		rec, rest, _ = Cut(rest)
		rec = WithoutWriter(rec)
		hex.Encode(headers[len(headers)-2*saltBytes:], salts[i*saltBytes:][:saltBytes])
		out = protowire.AppendVarint(out, uint64(len(rec)+len(headers)))
		out = append(out, rec...)
		out = append(out, headers...)
	}
	p.Records = out
	p.HasWriter = true
}

// WithoutWriter returns rec without the headers of AddWriter. It copies rec only if that has any.
func WithoutWriter(rec []byte) []byte {
	size := writerBytesIn(rec)
	if size == 0 {
		return rec
	}
	out := make([]byte, 0, len(rec)-size)
	for f, raw := range fields(rec) {
		if !isWriterField(f, raw) {
			out = append(out, raw...)
		}
	}
	return out
}

func writerBytesIn(rec []byte) (size int) {
	for f, raw := range fields(rec) {
		if isWriterField(f, raw) {
			size += len(raw)
		}
	}
	return size
}

func isWriterField(f field, raw []byte) bool {
	return f.num == fieldHeaders && IsWriterHeader(string(bytesField(bytesField(raw, fieldHeaders), fieldHeaderKey)))
}
