// Package protocol numbers what logd's own programs can do together, so that none has to find that out by trying.
//
// A member reports one number. It is also the newest format that the member reads. A program checks its peer's number
// once, and then uses every call of that protocol.
package protocol

import (
	"fmt"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// Current is the number of this release.
	Current = 7
	// Oldest is the lowest number of a peer that this release works with. A rolling upgrade begins there.
	Oldest = 6

	oldestRelease = "v0.6.0"
)

// Check returns the error of TooOld if number is below Oldest.
func Check(peer string, number uint32) error {
	if number >= Oldest {
		return nil
	}
	return TooOld(peer)
}

// CheckView is Check for the node that has sent a view. A node before protocol 6 sends no number.
func CheckView(view *nodev1.ClusterView) error {
	return Check("node "+view.GetNodeId(), view.GetProtocol())
}

// TooOld returns the one error for a peer from before Oldest. peer names it for a person, such as "node1" or "this proxy".
func TooOld(peer string) error {
	return apierr.Precondition{Why: fmt.Sprintf("%s is too old: protocol %d works with protocol %d or later; "+
		"upgrade it to %s first, and switch its cluster with logd operator upgrade", peer, Current, Oldest, oldestRelease)}
}
