package export

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// Any input that the reader accepts is a valid export: writing it again gives the same bytes.
func FuzzReader(f *testing.F) {
	export := func(first record.Offset, batches ...Batch) []byte {
		var b bytes.Buffer
		x, err := NewWriter(&b, Header{Cluster: "00000000-0000-4000-8000-000000000000", First: first, MadeAt: 5})
		if err != nil {
			f.Fatal(err)
		}
		for i := range batches {
			if err := x.Batch(&batches[i]); err != nil {
				f.Fatal(err)
			}
		}
		if err := x.End(); err != nil {
			f.Fatal(err)
		}
		return b.Bytes()
	}
	f.Add(export(0))
	f.Add(export(7, Batch{FirstOffset: 7, Count: 2, Timestamp: 1, Records: []byte{1, 'a', 0}}, Batch{FirstOffset: 9, Count: 1, Records: []byte{0}}))
	f.Add(withTopics(f))
	f.Add(withConsumers(f))
	f.Add(withJobs(f))
	f.Fuzz(func(t *testing.T, b []byte) {
		fixChecksums(b)
		var batches []Batch
		var h Header
		var err error
		used := testutil.Allocated(func() {
			var x *Reader
			x, err = newPlainReader(bytes.NewReader(b))
			if err != nil {
				return
			}
			h = x.Header
			for {
				var e *Batch
				e, err = x.Next()
				if err != nil {
					return
				}
				e.Records = bytes.Clone(e.Records)
				batches = append(batches, *e)
			}
		})
		require.Less(t, used, uint64(3<<20+64*len(b)), "bytes allocated for %d", len(b))
		var bad *Error
		if !errors.Is(err, io.EOF) {
			require.ErrorAs(t, err, &bad)
			return
		}
		var again bytes.Buffer
		x, err := NewWriter(&again, h)
		require.NoError(t, err)
		for i := range batches {
			require.NoError(t, x.Batch(&batches[i]))
		}
		require.NoError(t, x.End())
		if uint32(b[8]) == h.version() {
			require.Equal(t, b, again.Bytes())
		}
	})
}

// fixChecksums corrects the checksums of a possible export, so that fuzzed bytes get past them.
func fixChecksums(b []byte) {
	sum := func(from, to int) {
		binary.LittleEndian.PutUint32(b[to:], crc32.Checksum(b[from:to], castagnoli))
	}
	if len(b) < headerBytes {
		return
	}
	sum(0, headerBytes-4)
	at, batchBytes := headerBytes, batchBytes
	if b[8] >= versionTopics {
		batchBytes += 4
	}
	if b[8] == versionTopics {
		for range binary.LittleEndian.Uint64(b[48:]) {
			name := at + topicBytes
			if name > len(b) || name+int(b[at+32])+4 > len(b) {
				return
			}
			sum(at, name-4)
			at = name + int(b[at+32]) + 4
			sum(name, at-4)
		}
	}
	for at < len(b) {
		switch {
		case b[at] == kindBatch && len(b)-at >= batchBytes:
			sum(at, at+batchBytes-4)
			n := int(binary.LittleEndian.Uint32(b[at+21:]))
			records := at + batchBytes
			if n > len(b)-records-4 {
				return
			}
			sum(records, records+n)
			at = records + n + 4
		case (b[at] == kindConsumer || b[at] == kindTopic) && len(b)-at >= frameBytes:
			sum(at, at+frameBytes-4)
			body, n := at+frameBytes, int(binary.LittleEndian.Uint32(b[at+1:]))
			at = body + n + 4
			if at > len(b) {
				return
			}
			sum(body, body+n)
		case b[at] == kindEnd && len(b)-at >= endBytes:
			binary.LittleEndian.PutUint32(b[at+17:], crc32.Checksum(b[:at], castagnoli))
			sum(at, at+endBytes-4)
			return
		default:
			return
		}
	}
}
