// Package protocol numbers what logd's own programs can do together, so that none has to find that out by trying.
//
// A member reports one number. It is also the newest format that the member reads. A program checks its peer's number
// once, and then uses every call of that protocol.
package protocol

import (
	"fmt"

	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// Current is the number of this release.
	Current = 6
	// Oldest is the lowest number of a peer that this release works with. A rolling upgrade begins there.
	Oldest = 5

	oldestRelease = "v0.5.0"
)

// Check returns the error of TooOld if number is below Oldest.
func Check(peer string, number uint32) error {
	if number >= Oldest {
		return nil
	}
	return TooOld(peer)
}

// TooOld returns the one error for a peer from before Oldest. peer names it for a person, such as "node1" or "this proxy".
func TooOld(peer string) error {
	return apierr.Precondition{Why: fmt.Sprintf("%s is too old: protocol %d works with protocol %d or later; "+
		"upgrade it to %s first, and switch its cluster with logd operator upgrade", peer, Current, Oldest, oldestRelease)}
}
