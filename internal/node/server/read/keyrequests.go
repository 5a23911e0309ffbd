package read

import (
	"cmp"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// A response ends with the record that reaches one of these.
	keyPageRecords = 1000
	keyPageBytes   = 1 << 20

	keysField    protowire.Number = 2 // of a GetManyKeysRequest
	resultsField protowire.Number = 1 // of a GetManyKeysResponse
)

// parse decodes the request of one method of Keys, and sets k.readPage and k.encode.
func (k *keyCall) parse(kind nodev1.KeyRead, in *call.Frame) error {
	switch kind {
	case nodev1.KeyRead_KEY_READ_GET:
		return parseGet(k, in)
	case nodev1.KeyRead_KEY_READ_HISTORY:
		return parseRead(k, in)
	case nodev1.KeyRead_KEY_READ_MANY:
		return parseGetMany(k, in)
	case nodev1.KeyRead_KEY_READ_RANGE:
		return parseReadRange(k, in)
	}
	return apierr.Invalid{Field: "read", Why: fmt.Sprintf("this node knows no read of kind %d; upgrade it", kind)}
}

func parseGet(k *keyCall, in *call.Frame) error {
	req := new(logv1.GetKeyRequest)
	if err := k.decode(in, req); err != nil {
		return err
	}
	k.isOneRecord = true
	q := catalog.KeyQuery{Key: req.GetKey(), OnlyNewest: true, ScanBefore: record.Offset(req.GetScanBefore()), Patience: pack.NoWait}
	k.readPage = func() (catalog.KeyPage, error) { return k.s.Catalog.Keys.ReadOrScanKey(k.id, q) }
	k.readWhole = func() (catalog.KeyPage, error) { return k.s.Catalog.Keys.ReadOrScanKeyOfAll(k.id, q) }
	k.encode = func() ([]byte, error) {
		if len(k.page.Records) == 0 && k.page.ScanBefore == 0 {
			return nil, nil
		}
		rest := &logv1.GetKeyResponse{TopicId: k.id, ScanBefore: uint64(k.page.ScanBefore)}
		rest.Partition, rest.PartitionId = k.partitionOf(0)
		return k.encodeRecords(rest)
	}
	return record.CheckKey(q.Key)
}

func parseGetMany(k *keyCall, in *call.Frame) error {
	// Decoded, tiny keys take many times the size of the request.
	if n := countFields(in.In, keysField); n > keyPageRecords {
		return keyCountError(n)
	}
	req := new(logv1.GetManyKeysRequest)
	if err := k.decode(in, req); err != nil {
		return err
	}
	keys := req.GetKeys()
	if len(keys) == 0 {
		return keyCountError(0)
	}
	for i, key := range keys {
		if len(key) == 0 {
			return apierr.Invalid{Field: fmt.Sprintf("keys[%d]", i), Why: "it is empty; a key has at least one byte"}
		}
	}
	k.readPage = func() (catalog.KeyPage, error) { return k.s.Catalog.Keys.ReadNewest(k.id, keys, keyPageBytes) }
	k.readWhole = func() (catalog.KeyPage, error) { return k.s.Catalog.Keys.ReadNewestOfAll(k.id, keys, keyPageBytes) }
	k.encode = k.encodeResults
	k.needsKeys = true
	return nil
}

// countFields counts the elements of a repeated field of an encoded request, up to the first malformed field.
func countFields(request []byte, repeated protowire.Number) (count int) {
	for {
		field, _, size := protowire.ConsumeField(request)
		if size < 0 {
			return count
		}
		if field == repeated {
			count++
		}
		request = request[size:]
	}
}

func keyCountError(count int) error {
	return apierr.Invalid{Field: "keys", Why: fmt.Sprintf("the request has %d keys; give 1 to %d in each", count, keyPageRecords)}
}

// historyRequest is a ReadKeyRequest or a ReadKeyRangeRequest.
type historyRequest interface {
	record.KeyRequest
	GetOffset() uint64
	GetLimit() uint32
	GetWithDeleted() bool
}

func historyQuery(req historyRequest) catalog.KeyQuery {
	return catalog.KeyQuery{
		Key: req.GetKey(), From: record.Offset(req.GetOffset()), WithDeleted: req.GetWithDeleted(), Patience: pack.NoWait,
		MaxRecords: int(min(cmp.Or(req.GetLimit(), keyPageRecords), keyPageRecords)), MaxBytes: keyPageBytes,
	}
}

func parseRead(k *keyCall, in *call.Frame) error {
	req := new(logv1.ReadKeyRequest)
	if err := k.decode(in, req); err != nil {
		return err
	}
	whole := catalog.WholeHistory{KeyRange: catalog.KeyRange{KeyQuery: historyQuery(req), Until: math.MaxUint64}, Bookmark: req.GetBookmark()}
	k.readPage = func() (catalog.KeyPage, error) {
		q := historyQuery(req)
		q.AwaitsBelow = k.awaitsBelow
		return k.s.Catalog.Keys.ReadOrScanKey(k.id, q)
	}
	k.encode = k.encodeHistory
	return cmp.Or(record.CheckKey(req.GetKey()), k.allowWhole(whole))
}

func parseReadRange(k *keyCall, in *call.Frame) error {
	req := new(logv1.ReadKeyRangeRequest)
	if err := k.decode(in, req); err != nil {
		return err
	}
	q := catalog.KeyRange{KeyQuery: historyQuery(req), Until: math.MaxUint64, NewestFirst: req.GetNewestFirst()}
	if req.Until != nil {
		q.Until = record.Offset(req.GetUntil())
	}
	if req.Until != nil && req.GetBookmark() == "" {
		k.until = q.Until
	}
	whole := catalog.WholeHistory{KeyRange: q, Bookmark: req.GetBookmark(), FromPoint: pointOf(req.GetFromPoint())}
	if req.GetUntilPoint() != nil {
		whole.UntilPoint = new(pointOf(req.GetUntilPoint()))
	}
	if req.GetStrict() {
		k.by, _ = k.by.ForPartition(req.GetTopic())
		k.isForWhole = false
	}
	k.isLikeStream = req.GetStrict() && q.WithDeleted
	k.readPage = func() (catalog.KeyPage, error) {
		q.AwaitsBelow = k.awaitsBelow
		if req.GetStrict() {
			return k.readStrictly(q, record.CleanSince(req.CleanOffset))
		}
		return k.s.Catalog.Keys.ReadOrScanKeyRange(k.id, q)
	}
	k.encode = k.encodeHistory
	return cmp.Or(record.CheckKey(q.Key), k.allowWhole(whole), k.checkPoints(req.GetFromPoint(), req.GetUntilPoint()))
}

// readStrictly reads a page from the index, and fails where a stream of the range would.
func (k *keyCall) readStrictly(q catalog.KeyRange, clean record.CleanOffset) (page catalog.KeyPage, err error) {
	topics := k.s.Catalog
	state := topics.Records.WithCleanState(&k.topic, func() { page, err = topics.Keys.ReadKeyRange(k.id, q) })
	if err != nil {
		return page, err
	}
	k.pageClean = state.Clean
	t := page.Topic.NoWait()
	if end := max(k.until, q.From); end > t.Next {
		return page, topics.Records.OutOfRange(t, end)
	}
	if reachesFrom := !q.NewestFirst || !page.More; reachesFrom {
		lowest, err := topics.Records.ReadableFrom(t, q.From)
		if err != nil {
			return page, err
		}
		if lowest > q.From {
			return page, topics.Records.OutOfRange(t, q.From)
		}
	}
	// Newest first, a tombstone comes before the records that it deletes, so none can be missed (K2).
	if !q.NewestFirst && !clean.Admit(q.From, state) {
		return page, apierr.TombstonesMissed{Topic: k.name, Offset: uint64(q.From)}
	}
	return page, nil
}

func (k *keyCall) encodeHistory() ([]byte, error) {
	p := &k.page
	return k.encodeRecords(&logv1.ReadKeyResponse{
		TopicId: k.id, More: p.More, Next: uint64(p.Next), DeletedBefore: uint64(p.Since), CleanOffset: uint64(k.pageClean),
		Bookmark: p.Bookmark, Places: k.places(),
	})
}

// encodeRecords returns a response with the records of the page, and the fields of rest.
func (k *keyCall) encodeRecords(rest proto.Message) ([]byte, error) {
	out := k.newResponse()
	for _, b := range k.page.Records {
		out = k.appendRecord(out, b)
	}
	return proto.MarshalOptions{}.MarshalAppend(out, rest)
}

func (k *keyCall) encodeResults() ([]byte, error) {
	out := k.newResponse()
	var result []byte
	for i, b := range k.page.Records {
		result = result[:0]
		if rec, _, _ := record.Cut(b.Records); b.Count == 0 || record.IsPlaceholder(rec) { // the key is absent
			out = protowire.AppendBytes(protowire.AppendTag(out, resultsField, protowire.BytesType), nil)
			continue
		}
		result = k.appendRecord(result, b)
		if number, id := k.partitionOf(i); id != 0 {
			var err error
			result, err = proto.MarshalOptions{}.MarshalAppend(result, &logv1.KeyResult{Partition: number, PartitionId: id})
			if err != nil {
				return nil, err
			}
		}
		out = protowire.AppendTag(out, resultsField, protowire.BytesType)
		out = protowire.AppendBytes(out, result)
	}
	return proto.MarshalOptions{}.MarshalAppend(out, &logv1.GetManyKeysResponse{TopicId: k.id, More: k.page.More, NoDoubtfulKeys: k.page.IsCertain})
}

func (k *keyCall) newResponse() []byte {
	return make([]byte, 0, recordBytes(k.page.Records)+(len(k.page.Records)+2)*record.Overhead)
}

func (k *keyCall) appendRecord(out []byte, one record.Batch) []byte {
	rec, _, _ := record.Cut(one.Records)
	return k.timesOf(one).AppendKeyRecord(out, rec, one.First)
}
