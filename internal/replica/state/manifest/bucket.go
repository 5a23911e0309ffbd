package manifest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/row"
)

// Bucket is what a cluster has agreed on about its bucket. An entry replaces all of it. It is zero until a leader claims one.
type Bucket struct {
	Term  uint64 // of the leader; an entry of another term has no effect
	Index uint64 // of the entry; the state machine sets it
	// Tokens has the token that the head had last, and those that leaders have tried to write since, separated by spaces (B3).
	Tokens string
	// Uploaded says that the bucket has each file up to this number that a run names.
	Uploaded Number

	PointIndex uint64 // the entry of the newest restore point
	PointAt    int64  // its time, in unix ns
	// The objects that were obsolete at the restore point with the index Swept are deleted. That satisfies the purge Purged.
	Swept, Purged uint64
}

// Fields is the stored form of a Bucket.
func (b *Bucket) Fields(c *row.Codec) {
	row.Int(c, 1, &b.Term)
	row.Int(c, 2, &b.Index)
	c.String(3, &b.Tokens)
	row.Message(c, 4, &b.Uploaded, (*Number).Fields)
	row.Int(c, 5, &b.PointIndex)
	row.Int(c, 6, &b.PointAt)
	row.Int(c, 7, &b.Swept)
	row.Int(c, 8, &b.Purged)
}

func (b *Bucket) String() string {
	return fmt.Sprintf("bucket: uploaded up to file %d-%d, restore point at entry %d", b.Uploaded.Term, b.Uploaded.Counter, b.PointIndex)
}

// Owns reports whether this cluster has written the head with that token.
func (b *Bucket) Owns(token string) bool { return slices.Contains(strings.Fields(b.Tokens), token) }

// maxTokens bounds the tokens while writes keep failing. If a forgotten one still arrived, it would look like a conflict.
const maxTokens = 64

// AddToken prepares a write of the head, which now has the token current. Attempts from before that one can no longer succeed.
func (b *Bucket) AddToken(current, next string) {
	tokens := strings.Fields(b.Tokens)
	tokens = append(tokens[max(slices.Index(tokens, current), 0):], next)
	if len(tokens) > maxTokens {
		// The first token stays: the head has it, and would otherwise look like another cluster's.
		tokens = slices.Delete(tokens, 1, 2)
	}
	b.Tokens = strings.Join(tokens, " ")
}
