package batched

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const bytesType = uint64(protowire.BytesType)

// Tags in log.proto. The wire type of a number is 0.
const (
	tagRecord     = 2<<3 | bytesType
	tagRecords    = 9<<3 | bytesType
	tagDoneTokens = 10<<3 | bytesType
	tagCompressed = 16<<3 | bytesType

	tagValue      = 1<<3 | bytesType
	tagOffset     = 2 << 3
	tagKey        = 5<<3 | bytesType
	tagHeaders    = 6<<3 | bytesType
	tagTimestamp  = 7 << 3
	tagPriority   = 2042 << 3
	tagDue        = 2045 << 3
	tagAppendTime = 2046 << 3
)

// Small records share their allocations in groups. A program that keeps one record keeps its group, so a group is small.
const (
	groupRecords = 16
	groupBytes   = 4 << 10
)

// maxGuess is the most records for which a response gets capacity in advance.
const maxGuess = 4096

// decodeResponse is proto.Unmarshal. It decodes the usual fields of records itself, and leaves all else to protobuf.
func decodeResponse(b []byte, res *logv1.ConsumeResponse) error {
	res.Reset()
	var g group
	for f := range fieldsOf(b) {
		var err error
		switch {
		case f.tag == tagRecords:
			if res.Records == nil { // a guess: the records have similar sizes
				res.Records = make([]*logv1.Record, 0, min(len(b)/len(f.whole)+1, maxGuess))
			}
			err = g.add(f.content, res)
		case f.tag == tagDoneTokens && utf8.Valid(f.content):
			res.DoneTokens = append(res.DoneTokens, string(f.content))
		default:
			err = proto.UnmarshalOptions{Merge: true}.Unmarshal(f.whole, res)
		}
		if err != nil {
			return err
		}
	}
	return g.flush(res)
}

// group has encoded records that will share their allocations.
type group struct {
	encoded      [groupRecords][]byte
	count, bytes int
}

// add adds an encoded record. If that does not fit, it first flushes g to res.
func (g *group) add(rec []byte, res *logv1.ConsumeResponse) error {
	if g.count == groupRecords || g.bytes+len(rec) > groupBytes {
		if err := g.flush(res); err != nil {
			return err
		}
	}
	g.encoded[g.count] = rec
	g.count++
	g.bytes += len(rec)
	return nil
}

// flush appends the records to res, and leaves g empty.
func (g *group) flush(res *logv1.ConsumeResponse) error {
	records := make([]logv1.Record, g.count)
	copied := bytes.Join(g.encoded[:g.count], nil)
	for i := range records {
		rec := &records[i]
		size := len(g.encoded[i])
		if !decodeUsual(copied[:size], rec) {
			if err := proto.Unmarshal(g.encoded[i], rec); err != nil {
				return err
			}
		}
		copied = copied[size:]
		res.Records = append(res.Records, rec)
	}
	g.count, g.bytes = 0, 0
	return nil
}

// decodeUsual decodes a record, whose value and key then point into b. It returns false at a rare or malformed field.
func decodeUsual(b []byte, rec *logv1.Record) bool {
	for len(b) > 0 {
		tag, size := protowire.ConsumeVarint(b)
		if size < 0 {
			return false
		}
		b = b[size:]
		number, size := protowire.ConsumeVarint(b) // or a length
		if size < 0 {
			return false
		}
		b = b[size:]
		var content []byte
		if tag&7 == bytesType && number > 0 {
			if number > uint64(len(b)) {
				return false
			}
			// With spare capacity, an append to the value would overwrite the next field or record.
			content, b = slices.Clip(b[:number]), b[number:]
		}
		switch tag {
		case tagValue:
			rec.Value = content
		case tagOffset:
			rec.Offset = number
		case tagKey:
			rec.Key = content
		case tagHeaders:
			header := new(logv1.Header)
			if proto.Unmarshal(content, header) != nil {
				return false
			}
			rec.Headers = append(rec.Headers, header)
		case tagTimestamp:
			rec.Timestamp = int64(number)
		case tagPriority:
			rec.Priority = uint32(number)
		case tagDue:
			rec.Due = int64(number)
		case tagAppendTime:
			rec.AppendTime = int64(number)
		default:
			return false
		}
	}
	return true
}
