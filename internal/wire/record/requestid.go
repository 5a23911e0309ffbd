package record

import (
	"crypto/sha256"
	"fmt"
	"strconv"
)

// maxID is the length of the longest request id or session name, in bytes.
const maxID = 512

// Key is the hash of a principal and its request id. It has nothing to do with a record's key.
// The zero Key means that the record has no request id.
type Key = [16]byte

// KeyOf returns the hash of the request id in ids, which are all values that a call carries
// as MetadataRequestID. Without values the hash is zero. Nodes and proxies compute the same
// hash, so a client may repeat a request through another proxy, or without one. The error is an *InvalidError.
func KeyOf(principal string, ids []string) (Key, error) {
	if len(ids) == 0 {
		return Key{}, nil
	}
	id, err := OneID(ids)
	if err != nil {
		return Key{}, &InvalidError{MetadataRequestID, err.Error()}
	}
	// Without the length, the principal "a" with the id "bc" would suppress the record of "ab" with "c".
	b := strconv.AppendInt(make([]byte, 0, 128), int64(len(principal)), 10)
	b = append(b, ':')
	b = append(b, principal...)
	b = append(b, id...)
	sum := sha256.Sum256(b)
	return Key(sum[:len(Key{})]), nil
}

// CheckStreamIDs returns an *InvalidError if a produce stream carries a request id, which would name all of its
// records. ids are as for KeyOf.
func CheckStreamIDs(ids []string) error {
	if len(ids) > 0 {
		return &InvalidError{MetadataRequestID, "a request id names one record: use it with Produce, not with a stream"}
	}
	return nil
}

// OneID returns the id that a client sent as a value of metadata. It refuses several
// values, an empty one and one that is too long.
func OneID(values []string) (string, error) {
	if len(values) != 1 || values[0] == "" || len(values[0]) > maxID {
		return "", fmt.Errorf("must be exactly one value of 1 to %d bytes", maxID)
	}
	return values[0], nil
}
