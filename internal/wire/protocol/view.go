package protocol

import nodev1 "github.com/logd-io/logd/internal/wire/node/v1"

// CheckView is Check for the node that has sent a view.
func CheckView(view *nodev1.ClusterView) error {
	return Check("node "+view.GetNodeId(), view.GetFormat())
}
