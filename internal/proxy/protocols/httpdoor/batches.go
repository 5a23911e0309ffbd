package httpdoor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// atomicLines is the number of record lines up to which a body is never split into several batches.
const atomicLines = 64

// bodyFormat says how a body holds many records.
type bodyFormat struct {
	item           string // what messages call a record's text
	split          func(text []byte) iter.Seq2[[]byte, error]
	parse          func(item []byte) (recordjson.Line, error)
	atomicItems    int    // up to this many items must fit into one batch
	keepsEmpty     bool   // an empty item is a record
	namesJobFields bool   // the request has id_field or due_field
	ifInvalid      string // the remedy for an item that does not parse
	ifTooLarge     string // the remedy for a body beyond maxLinesBytes
}

// bodyFormat returns the format of an append, or nil if its body is one value. The parameter split overrides the
// Content-Type, since curl labels every body as a form.
func (recordHandler) bodyFormat(x *exchange) *bodyFormat {
	const orParts = ", or post the parts that `split -C 15m FILE` makes"
	p := &x.params
	fields := recordjson.Fields{Key: p.Get("key_field"), Time: p.Get("time_field"), ID: p.Get("id_field"), Due: p.Get("due_field")}
	namesJobFields := fields.ID != "" || fields.Due != ""
	command := "logd produce -topic " + x.topic
	split := p.choice("split", "text", "lines", "array")
	hasFields := split == "lines" || split == "array"
	for _, name := range []string{"key_field", "time_field", "id_field", "due_field"} {
		if p.Has(name) && (p.Get(name) == "" || !hasFields) {
			p.refuse(name, "needs the name of a field, and split=lines or split=array")
		} else if p.Has(name) {
			command += fmt.Sprintf(" -%s '%s'", strings.ReplaceAll(name, "_", "-"), p.Get(name))
		}
	}
	switch split {
	case "text":
		return &bodyFormat{
			item: "line", split: splitText, parse: textLine, keepsEmpty: true,
			ifTooLarge: "use `" + command + " <FILE`" + orParts,
		}
	case "lines":
		return &bodyFormat{
			item: "line", split: splitLines, parse: fields.Line, namesJobFields: namesJobFields,
			ifInvalid:  "split=lines takes one JSON value on each line, split=text takes lines of any text, and split=array takes an array",
			ifTooLarge: "use `" + command + " <FILE`" + orParts,
		}
	case "array":
		return &bodyFormat{
			item: "element", split: splitArray, parse: fields.Line, namesJobFields: namesJobFields,
			ifInvalid:  "split=array takes one JSON array, and split=lines takes JSON Lines",
			ifTooLarge: "use `" + command + " -input array <FILE`, or post shorter arrays",
		}
	}
	switch mediaTypeOf(x.r) {
	case linesType, "application/ndjson", "application/jsonl":
		return &bodyFormat{
			item: "line", split: splitLines, parse: recordjson.ParseLine, atomicItems: atomicLines,
			ifInvalid:  recordjson.Form + "; add ?split=lines to store each line as it is, or ?split=text if it is not JSON",
			ifTooLarge: "use `" + command + " -input json <FILE`" + orParts,
		}
	}
	return nil
}

// splitLines also yields blank lines, as empty items, so that messages have the right line number.
func splitLines(text []byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for line := range bytes.Lines(text) {
			// Each of several concatenated files may have a byte order mark.
			if !yield(bytes.TrimSpace(files.TrimMark(line)), nil) {
				return
			}
		}
	}
}

// splitText yields each line without its line end. An empty text is one empty line: a log shipper sends that for an
// empty message, and would retry a refusal forever.
func splitText(text []byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for line := range bytes.SplitSeq(bytes.TrimSuffix(text, []byte("\n")), []byte("\n")) {
			if !yield(bytes.TrimSuffix(line, []byte("\r")), nil) {
				return
			}
		}
	}
}

func textLine(line []byte) (recordjson.Line, error) {
	return recordjson.Line{Record: &logv1.Record{Value: line}}, nil
}

func splitArray(text []byte) iter.Seq2[[]byte, error] {
	return recordjson.Elements(bytes.NewReader(text))
}

// bulkBody is a body with many records.
type bulkBody struct {
	*bodyFormat
	text        []byte
	defaultTime int64
	defaultDue  recordjson.Due
	decoding    *decodeBudget
	cutting
	bodySurvey
}

// bodySurvey is what parsing finds out about a body.
type bodySurvey struct {
	kept            []batch // the first batches; eachBatch has to parse the others again
	keptItems       int     // the items of the text that they cover
	batches, count  int
	hasTombstone    bool
	hasIDs          bool
	hasOwnDues      bool // a record has its own due time or priority
	hasSeveralDues  bool // its batches differ in their due times
	needsAdd        bool // a batch must go through Jobs.Add
	hasAddLines     bool // a record needs Jobs.Add by itself
	changesDue      bool // two records differ in their due times
	firstDue        *recordjson.Due
	isMixedForSpeed bool // only to save calls, so the body promises no more than if it were cut at its due times
}

// check parses the whole body, and chooses its batches. Every release must cut a body with a request id at the same lines, since a
// retry through another proxy finds the batches by their ids. So such a body mixes due times only if it needs Jobs.Add anyway.
func (b *bulkBody) check(ctx context.Context, hasDone, hasRequestID bool) error {
	mustMix := hasDone || b.namesJobFields
	b.cutting = cutting{mixesDues: mustMix || !hasRequestID, sharesParts: !hasRequestID}
	err := b.survey(ctx)
	if !hasRequestID && !mustMix && !b.hasAddLines {
		b.isMixedForSpeed = b.changesDue
		b.needsAdd = false
	}
	isCutNeedlessly := b.needsAdd && b.hasSeveralDues && !b.mixesDues
	if err == nil && isCutNeedlessly {
		b.mixesDues = true
		err = b.survey(ctx)
	}
	switch {
	case err != nil:
		return err
	case b.count == 0:
		return apierr.Invalid{Field: "body", Why: fmt.Sprintf("has no %s; %s", b.item, b.ifInvalid)}
	case b.isAtomic() && b.batches > 1:
		return rpcserver.TooLarge(fmt.Sprintf("up to %d lines are one atomic batch, and this one", b.atomicItems), rpcserver.UnknownSize, record.MaxProduceBatch)
	}
	return nil
}

// isAtomic returns whether the body has the promise that so few lines are appended together or not at all.
func (b *bulkBody) isAtomic() bool {
	isCutAtDues := b.hasSeveralDues && !b.mixesDues || b.isMixedForSpeed
	return b.count <= b.atomicItems && !b.hasIDs && !isCutAtDues
}

// survey sets b.bodySurvey. It keeps the first batches, as far as they are no larger than the text,
// for which memory is reserved. Tiny documents grow several times when they become records.
func (b *bulkBody) survey(ctx context.Context) error {
	b.bodySurvey = bodySurvey{}
	var size int
	var lastDue recordjson.Due
	return b.parseBatches(0, func(next batch, items int) error {
		b.hasSeveralDues = b.hasSeveralDues || b.batches > 0 && next.due != lastDue
		lastDue = next.due
		b.batches++
		b.count += next.count
		size += next.memory()
		b.hasTombstone = b.hasTombstone || next.tombstones != nil
		b.needsAdd = b.needsAdd || next.jobs != nil
		if b.batches == 1 || size <= len(b.text) {
			b.kept = append(b.kept, next)
			b.keptItems = items
		}
		return context.Cause(ctx)
	})
}

// eachBatch passes the batches to use, in order.
func (b *bulkBody) eachBatch(use func(batch) error) error {
	for _, next := range b.kept {
		if err := use(next); err != nil {
			return err
		}
	}
	if len(b.kept) == b.batches {
		return nil
	}
	return b.parseBatches(b.keptItems, func(next batch, _ int) error { return use(next) })
}

// parseBatches passes the batches after the first skip items to use, each with the number of items up to its end.
func (b *bulkBody) parseBatches(skip int, use func(next batch, items int) error) error {
	var next batch
	number := 0
	for item, err := range b.split(b.text) {
		number++
		if err != nil {
			return b.refusal(number, err)
		}
		if number <= skip || len(item) == 0 && !b.keepsEmpty {
			continue
		}
		one, err := b.encode(item)
		if err != nil {
			return b.refusal(number, err)
		}
		if !next.takes(one, b.cutting) {
			if err := use(next, number-1); err != nil {
				return err
			}
			next = batch{}
		}
		next.add(one)
	}
	return use(next, number)
}

// encode returns a batch with the record of an item, and notes its id and due time in the survey.
func (b *bulkBody) encode(item []byte) (one batch, _ error) {
	release := b.decoding.takeTurn(item)
	defer release()
	line, err := b.parse(item)
	if err != nil {
		return one, err
	}
	rec := line.Record
	rec.Timestamp = cmp.Or(rec.GetTimestamp(), b.defaultTime)
	if proto.Size(rec) > record.MaxBytes+record.MaxWriterBytes { // before its copy takes memory
		return one, recordjson.ErrTooLarge
	}
	records, err := proto.Marshal(&logv1.TopicRecords{Records: []*logv1.Record{rec}})
	if err != nil {
		return one, err
	}
	_, encoded, _, _ := nextField(records)
	// The service would refuse the record only after the earlier batches are appended. It does not count the
	// headers of an append-only topic.
	if len(encoded) > record.MaxBytes && len(record.WithoutWriter(encoded)) > record.MaxBytes {
		return one, recordjson.ErrTooLarge
	}
	one = batch{records: records, count: 1, size: len(encoded) + record.Overhead, due: cmp.Or(line.Due, b.defaultDue)}
	b.hasIDs = b.hasIDs || line.ID != ""
	b.hasOwnDues = b.hasOwnDues || line.Due.IsSet
	line.Due = one.due
	if b.firstDue == nil {
		b.firstDue = new(one.due)
	}
	b.changesDue = b.changesDue || one.due != *b.firstDue
	if line.NeedsAdd() {
		b.hasAddLines = true
		one.jobs = []recordjson.Line{{ID: line.ID, Due: line.Due}}
	}
	if one.due.IsSet {
		one.size += record.DueBytes
	}
	if rec.GetTombstone() {
		one.tombstones = []int{0}
	}
	return one, nil
}

// refusal returns the response to an error in the item with that number.
func (b *bulkBody) refusal(number int, err error) error {
	invalid := apierr.Invalid{Field: fmt.Sprintf("%s %d", b.item, number), Why: err.Error()}
	switch {
	case errors.Is(err, recordjson.ErrTooLarge):
		invalid.IsTooLarge = true
		invalid.Why += "; split it, or store it elsewhere and append its address"
		return invalid
	case errors.Is(err, recordjson.ErrTooManyItems):
		return withStatus(http.StatusRequestEntityTooLarge, invalid)
	case errors.Is(err, recordjson.ErrTrailingText) && b.item == "line":
		invalid.Why += " (curl -d joins the lines of a file; --data-binary keeps them)"
	}
	return withHint(invalid, b.ifInvalid)
}
