package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) apiVersions(context.Context, *kmsg.ApiVersionsRequest) (response, error) {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, a := range r.apis {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: a.key.Int16(), MinVersion: a.min, MaxVersion: a.max})
	}
	if r.version > r.api.max {
		// Clients begin with their newest version. All can read this response, and ask again.
		r.version = 0
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	}
	return resp, nil
}
