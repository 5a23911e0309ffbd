package httpdoor

import (
	"context"
	"net/http"
)

// Availability says whether the proxy can serve one kind of call now.
type Availability struct {
	OK  bool   `json:"ok"`
	Why string `json:"why"`
}

// health asks no node, so it responds at once while other requests wait for a leader.
func (infoHandler) health(_ context.Context, x *exchange) error {
	write, read := x.api.cfg.Health()
	return x.respond(http.StatusOK, struct {
		Write     Availability `json:"write"`
		Read      Availability `json:"read"`
		Principal string       `json:"principal,omitempty"`
	}{write, read, x.caller.Name})
}
