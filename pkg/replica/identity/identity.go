// Package identity defines the permanent ids of nodes and clusters:
//
//	node     <certificate name>.<8 hexadecimal digits, made with its data directory>
//	cluster  uuid in its canonical form
//
// Not promised to importers outside this repository.
package identity

import (
	"fmt"

	"github.com/logd-io/logd/pkg/record"
)

const (
	// MaxNodeID is the maximum length of a node id. It lets an id fit into one sector of the stable store, and into
	// one tag.
	MaxNodeID = 200
	// SuffixLen is the length of a node id's last part.
	SuffixLen = 8
)

// NameOf returns the certificate name in a node id, "" if id is not the id of a node.
func NameOf(id string) string {
	if CheckNode(id) != nil {
		return ""
	}
	return id[:len(id)-1-SuffixLen]
}

// CheckNode returns a *record.InvalidError unless id is the id of a node.
func CheckNode(id string) error {
	i := len(id) - 1 - SuffixLen
	if i < 1 || len(id) > MaxNodeID || id[i] != '.' {
		return &record.InvalidError{Field: "id", Why: fmt.Sprintf("%q is not <name>.<%d hex>", id, SuffixLen)}
	}
	for _, c := range []byte(id[i+1:]) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return &record.InvalidError{Field: "id", Why: fmt.Sprintf("%q is not <name>.<%d hex>", id, SuffixLen)}
		}
	}
	return nil
}

// CheckCluster returns a *record.InvalidError unless u is a uuid in its canonical form, so that
// two clusters are the same if the strings are equal.
func CheckCluster(u string) error {
	ok := len(u) == 36
	for i := 0; ok && i < len(u); i++ {
		switch i {
		case 8, 13, 18, 23:
			ok = u[i] == '-'
		default:
			ok = u[i] >= '0' && u[i] <= '9' || u[i] >= 'a' && u[i] <= 'f'
		}
	}
	if !ok {
		return &record.InvalidError{Field: "cluster id", Why: fmt.Sprintf("%q is not a canonical uuid", u)}
	}
	return nil
}

// MismatchError refuses data or a request of the cluster Got on a node that is bound to another cluster.
type MismatchError struct{ Bound, Got string }

func (e *MismatchError) Error() string {
	return fmt.Sprintf("node belongs to cluster %s, not %s", e.Bound, e.Got)
}
