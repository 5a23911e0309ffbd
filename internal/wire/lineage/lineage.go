// Package lineage tells a restored or rebuilt cluster from an unrelated one, by its uuid alone.
//
// Such a cluster gets a new uuid that ends with the last twelve digits of its predecessor's. So the relation needs no
// stored state, and lasts through any number of restores. Two unrelated uuids end alike with a probability of 2^-48.
package lineage

import "uuid"

// inheritedFrom is where the last group of a canonical uuid begins, and length is where it ends.
const inheritedFrom, length = 24, 36

// Successor returns a uuid for a cluster that continues with the records of former. If former is no uuid, the result is
// related to no cluster.
func Successor(former string) string {
	fresh := uuid.NewV4().String() // random in every group, which a later default need not be
	parsed, err := uuid.Parse(former)
	if err != nil {
		return fresh
	}
	return fresh[:inheritedFrom] + parsed.String()[inheritedFrom:]
}

// AreRelated reports whether two uuids are equal, or come from one cluster through Successor.
func AreRelated(a, b string) bool {
	return len(a) == length && len(b) == length && a[inheritedFrom:] == b[inheritedFrom:]
}
