package httpdoor

import (
	"net/http"
	"strings"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// listRequest returns the request for the consumer named in the path, or else for a page of the consumers of one or all topics.
func listRequest(x *exchange) *logv1.ListConsumersRequest {
	req := &logv1.ListConsumersRequest{Topic: x.topic, Name: x.name(), Contains: x.params.Get("contains"), Limit: valueOr(x.params.count("n"), 0)}
	req.SumPartitions = valueOr(x.params.flag("sum_partitions"), false)
	switch after := x.params.Get("after"); {
	case after == "":
	case x.topic != "" && !strings.Contains(after, "/"):
		req.AfterTopic = x.topic
		req.AfterName = after
	default:
		req.AfterTopic, req.AfterName, _ = strings.Cut(after, "/")
		if req.GetAfterTopic() == "" || req.GetAfterName() == "" {
			x.params.refuse("after", "%.40q: write the last topic and name of the previous page, like orders/billing", after)
		}
	}
	return req
}

// sendConsumers writes the result of a listRequest: a page under the given JSON field, or the one consumer named in the
// path. It returns notFound if that consumer does not exist.
func sendConsumers[T any](x *exchange, field string, page []T, more bool, notFound error) error {
	switch {
	case x.name() == "":
		return x.respond(http.StatusOK, map[string]any{field: page, "more": more})
	case len(page) == 0:
		return notFound
	}
	return x.respond(http.StatusOK, page[0])
}
