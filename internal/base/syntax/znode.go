package syntax

import (
	"fmt"
	"strings"
)

// maxPath is the length of the longest path, in bytes.
const maxPath = 1 << 10

// CheckZNode returns an error if path cannot be the path of a serverset.
func CheckZNode(path string) error {
	if len(path) > maxPath {
		return fmt.Errorf("%d bytes, but at most %d are allowed", len(path), maxPath)
	}
	names, isAbsolute := strings.CutPrefix(path, "/")
	if !isAbsolute {
		return fmt.Errorf("%q: want an absolute path, like /discovery/prod/logd", path)
	}
	for name := range strings.SplitSeq(names, "/") {
		isRelative := name == "." || name == ".."
		if name == "" || isRelative || !IsVisible(name) {
			return fmt.Errorf("%q: %q is not a valid part of a path: use printable ASCII without spaces, and neither . nor .. alone", path, name)
		}
	}
	return nil
}
