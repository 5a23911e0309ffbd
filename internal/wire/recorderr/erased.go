package recorderr

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// IsPlaceholder reports whether r stands for an erased record. In a topic with keys it has its key. A client can
// write the header too, but its record always has a time.
func IsPlaceholder(r *logv1.Record) bool {
	isBlank := r.GetTimestamp() == 0 && len(r.GetValue()) == 0
	headers := r.GetHeaders()
	return isBlank && len(headers) == 1 && headers[0].GetKey() == record.HeaderErased && len(headers[0].GetValue()) > 0
}

// RefuseErased returns an error if an encoded GetKeyResponse has a placeholder, which a client would take for an empty value.
func RefuseErased(topic string, response []byte) error {
	// A placeholder comes first, so other records need neither a search nor decoding.
	const start = 64
	if !bytes.Contains(response[:min(len(response), start)], record.Placeholder) {
		return nil
	}
	var resp logv1.GetKeyResponse
	if proto.Unmarshal(response, &resp) == nil && IsPlaceholder(resp.GetRecord()) {
		return apierr.ValueErased{Topic: topic, Offset: resp.GetRecord().GetOffset()}
	}
	return nil
}
