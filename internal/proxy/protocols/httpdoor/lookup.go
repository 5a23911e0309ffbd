package httpdoor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	lookupPath = topicPath + "/lookup"
	lookupHint = `send a body like {"keys":["ann",17,{"base64":"AP8="}]}`
)

// lookupJSON is the response to a lookup.
type lookupJSON struct {
	Records []*taggedRecordJSON `json:"records"` // nil for an absent key
	More    bool                `json:"more"`
}

type taggedRecordJSON struct {
	*recordJSON
	ETag string `json:"etag"`
}

// lookup responds with the newest records of several keys. It makes one call, so that they are of one moment.
func (keyHandler) lookup(ctx context.Context, x *exchange) error {
	var fields map[string]json.RawMessage
	if err := x.readJSON(&fields); err != nil {
		return withHint(err, lookupHint)
	}
	var keys [][]byte
	err := x.api.decoding.run(fields["keys"], func() (err error) {
		keys, err = parseLookupKeys(fields["keys"])
		return err
	})
	if err != nil {
		return err
	}
	delete(fields, "keys")
	p := &x.params
	p.addFields(fields)
	form := p.lineForm()
	req := &logv1.GetManyKeysRequest{
		Topic: x.topic, Keys: keys, TopicId: valueOr(p.number("topic_id"), 0), Linearizable: valueOr(p.flag("linearizable"), false), WithTimes: true,
	}
	var resp logv1.GetManyKeysResponse
	if err := x.backend.call(ctx, logv1.Keys_GetMany_FullMethodName, req, &resp); err != nil {
		if apierr.ReasonOf(err) == apierr.ReasonKeysDisabled {
			return withHintFor(http.StatusConflict, err, "over HTTP: PATCH /v1/topics/"+record.BaseTopic(x.topic)+"?keys=history")
		}
		return err
	}
	records := convertAll(resp.GetResults(), func(result *logv1.KeyResult) *taggedRecordJSON {
		r := result.GetRecord()
		if r == nil {
			return nil
		}
		tag := x.backend.tagOfRecord(cmp.Or(result.GetPartitionId(), resp.GetTopicId()), r, result.Partition != nil)
		return &taggedRecordJSON{form.inPartition(result.Partition).recordToJSON(r), tag.String()}
	})
	x.w.Header().Set("Logd-Topic-Id", strconv.FormatUint(resp.GetTopicId(), 10))
	return x.respond(http.StatusOK, lookupJSON{records, resp.GetMore()})
}

// parseLookupKeys returns the keys of a JSON array.
func parseLookupKeys(list json.RawMessage) ([][]byte, error) {
	var items []json.RawMessage
	if json.Unmarshal(list, &items) != nil {
		return nil, apierr.Invalid{Field: "keys", Why: "is missing or not a list; " + lookupHint}
	}
	keys := make([][]byte, len(items))
	for i, item := range items {
		key, err := recordjson.ParseScalar(item)
		if err != nil {
			return nil, apierr.Invalid{Field: fmt.Sprintf("keys[%d]", i), Why: err.Error()}
		}
		keys[i] = key
	}
	return keys, nil
}
