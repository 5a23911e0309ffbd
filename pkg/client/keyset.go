package client

import (
	"cmp"
	"context"
	"fmt"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// The limits of the keys in one call.
const (
	maxLookupKeys  = 1000
	maxLookupBytes = 512 << 10
)

// KeySet reads several keys of a topic together. It never changes, and is safe for concurrent use. Its reads retry and
// see writes as those of a [Key] do.
type KeySet struct {
	topic        *Topic
	keys         [][]byte
	linearizable bool
}

// Keys returns keys of the topic, which must come from [Client.Topic]. It makes no call. Reads fail with KEYS_DISABLED
// in a topic without [TopicSettings.Keys].
func (t *Topic) Keys(keys ...string) KeySet {
	s := KeySet{topic: t, keys: make([][]byte, len(keys))}
	for i, key := range keys {
		s.keys[i] = []byte(key)
	}
	return s
}

// Linearizable is like [Key.Linearizable].
func (s KeySet) Linearizable() KeySet {
	s.linearizable = true
	return s
}

// DoubtfulKeysError is the error of a [KeySet.Get] that has read all other keys. It wraps the refusal of the first one.
type DoubtfulKeysError struct {
	// Keys may have lost their newest records in some partition. Write or delete them again.
	Keys    []string
	refusal error
}

func (e *DoubtfulKeysError) Error() string {
	return fmt.Sprintf("%d of the keys cannot be read: %v", len(e.Keys), e.refusal)
}

func (e *DoubtfulKeysError) Unwrap() error { return e.refusal }

// Get returns the newest record of each key, in the order of the keys, and nil for a key that does not exist. It makes
// as many calls as that takes. If the records must be of one moment, use [KeySet.Snapshot].
//
// With a [*DoubtfulKeysError], it returns the records too, and nil for the keys that the error names.
func (s KeySet) Get(ctx context.Context) (records []*logv1.Record, _ error) {
	var doubtful DoubtfulKeysError
	for len(s.keys) > 0 {
		page, topicID, err := s.readPage(ctx)
		switch {
		case apierr.ReasonOf(err) == apierr.ReasonPartitioned:
			doubtful.Keys = append(doubtful.Keys, string(s.keys[0]))
			doubtful.refusal = cmp.Or(doubtful.refusal, err)
			page = []*logv1.KeyResult{nil}
		case err != nil:
			return nil, err
		default:
			// The other keys must not come from a new topic of the same name.
			s.topic = s.topic.WithID(topicID)
		}
		records = appendRecordsOf(records, page)
		s.keys = s.keys[len(page):]
	}
	if doubtful.Keys != nil {
		return records, &doubtful
	}
	return records, nil
}

// Snapshot is Get at one moment: it sees all of an atomic write, or none of it. If more is true, it has returned the
// records of only the first keys. That happens beyond 1,000 keys or about 1 MiB, beyond 16 records while some are
// being fetched from the bucket, and before a doubtful key. If the first key is doubtful, it fails with PARTITIONED.
func (s KeySet) Snapshot(ctx context.Context) (records []*logv1.Record, more bool, _ error) {
	results, more, err := s.Find(ctx)
	return appendRecordsOf(nil, results), more, err
}

// Find is like Snapshot, with results like that of [Key.Find]. That of an absent key has no record.
func (s KeySet) Find(ctx context.Context) (results []*logv1.KeyResult, more bool, _ error) {
	if len(s.keys) == 0 {
		return nil, false, nil
	}
	results, _, err := s.readPage(ctx)
	if err != nil {
		return nil, false, err
	}
	return results, len(results) < len(s.keys), nil
}

func appendRecordsOf(records []*logv1.Record, results []*logv1.KeyResult) []*logv1.Record {
	for _, result := range results {
		records = append(records, result.GetRecord())
	}
	return records
}

// readPage returns the results of the first keys, and at least one.
func (s KeySet) readPage(ctx context.Context) (results []*logv1.KeyResult, topicID uint64, _ error) {
	t := s.topic
	req := &logv1.GetManyKeysRequest{Topic: t.name, TopicId: t.id, Keys: s.firstKeys(), Linearizable: s.linearizable, WithTimes: t.withTimes}
	res, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.GetManyKeysResponse, error) { return t.client.keys.GetMany(ctx, req) })
	if err != nil {
		return nil, 0, err
	}
	if n := len(res.GetResults()); n == 0 || n > len(req.GetKeys()) {
		return nil, 0, errNoRecord
	}
	return res.GetResults(), res.GetTopicId(), nil
}

// firstKeys returns the keys that fit into one call.
func (s KeySet) firstKeys() [][]byte {
	size := 0
	for i, key := range s.keys {
		size += len(key)
		if i == maxLookupKeys || i > 0 && size > maxLookupBytes {
			return s.keys[:i]
		}
	}
	return s.keys
}
