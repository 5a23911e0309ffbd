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

// getHealth asks no node, so it responds at once while other requests wait for a leader.
func (x *exchange) getHealth(context.Context) error {
	write, read := x.door.cfg.Health()
	return x.answer(http.StatusOK, struct {
		Write     Availability `json:"write"`
		Read      Availability `json:"read"`
		Principal string       `json:"principal,omitempty"`
	}{write, read, x.caller.Name})
}
