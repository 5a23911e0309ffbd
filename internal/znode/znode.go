// Package znode has the rules for the path of a serverset in ZooKeeper. The configuration and the client of
// ZooKeeper both apply them, each with its own messages.
package znode

import (
	"strings"

	"github.com/logd-io/logd/internal/ascii"
)

// MaxPath is the length of the longest path, in bytes.
const MaxPath = 1 << 10

// InvalidName returns the first part of an absolute path that cannot name a znode. found is false if all can.
func InvalidName(path string) (name string, found bool) {
	for name := range strings.SplitSeq(strings.TrimPrefix(path, "/"), "/") {
		if name == "" || name == "." || name == ".." || !ascii.IsVisible(name) {
			return name, true
		}
	}
	return "", false
}
