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

// NodeHealth is a node of the cluster, as the proxy sees it. It has no address, since every client may read it.
type NodeHealth struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	State  string `json:"state"` // "ok", or its worst fault in a few words
	Leader bool   `json:"leader"`
	Voter  bool   `json:"voter"`

	// These are absent while the proxy does not hear from the node.
	Version  string  `json:"version,omitempty"`
	DiskFree *uint64 `json:"disk_free_bytes,omitempty"`
	Lag      *uint64 `json:"lag_records,omitempty"`
}

// health asks no node, so it responds at once while other requests wait for a leader.
func (infoHandler) health(_ context.Context, x *exchange) error {
	write, read := x.api.cfg.Health()
	var nodes []NodeHealth
	if x.api.cfg.Nodes != nil {
		nodes = x.api.cfg.Nodes()
	}
	return x.respond(http.StatusOK, struct {
		Write     Availability `json:"write"`
		Read      Availability `json:"read"`
		Principal string       `json:"principal,omitempty"`
		Nodes     []NodeHealth `json:"nodes,omitempty"`
	}{write, read, x.caller.Name, nodes})
}
