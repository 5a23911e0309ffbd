package protocol

import (
	"cmp"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// CheckView is Check for the node that has sent a view. It may pass a view that cannot tell, so call it for each one.
//
// A node of protocol 5 sends no number, and its cluster's format stands in for it. A node that is not ready may still be replaying entries
// from before the switch to that format.
func CheckView(view *nodev1.ClusterView) error {
	if view.GetProtocol() == 0 && !view.GetReady() {
		return nil
	}
	return Check("node "+view.GetNodeId(), cmp.Or(view.GetProtocol(), view.GetFormat()))
}
