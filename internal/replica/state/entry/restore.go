package entry

import (
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// logd topic restore copies one topic from a private node, as a mirror would. Format 5 marks its link, and the changes
// of such a link have the layout of mirrorjobs.go:
//
//	Follow   begins the restore. Its only pattern is the topic's name
//	Clear    deletes a topic that stands in its way
//	Promote  finishes it
//	Abort    deletes the copies, and ends it

// These share their values with changes that the link of a restore never needs.
const (
	// Clear deletes the present topic, or a topic of its dead letters. Unlike an ordinary deletion, it fails once an abort has
	// let clients write there again.
	Clear = Seal
	// Abort ends the link without its topic.
	Abort = Unseal
)

// RestoreChange is what a MirrorChange has in addition if it changes the link of a restore.
type RestoreChange struct {
	IsSet bool
	// LastErasure is for Follow: the time of the topic's last erasure, as the command has seen it. After a further erasure, the
	// change is refused.
	LastErasure int64
	// Time is for Clear and Abort, which count as deletions at that time. The leader sets it.
	Time int64
	// TopicID is for Clear.
	TopicID uint64
	// IsOwn is for Promote, from format 6 on: the source is this cluster's topic of that name, so its ids mean the same here.
	IsOwn bool
}

func (r *RestoreChange) fields(c *row.Codec) {
	c.Bool(1, &r.IsSet)
	row.Int(c, 2, &r.LastErasure)
	row.Int(c, 3, &r.Time)
	row.Int(c, 4, &r.TopicID)
	c.Bool(5, &r.IsOwn)
}

// DeletesTopics reports whether c is a Clear or an Abort.
func (c *MirrorChange) DeletesTopics() bool {
	return c.Restore.IsSet && (c.Op == Clear || c.Op == Abort)
}

// CheckRestoredName returns a *record.InvalidError unless a restore can give its topic that name.
func CheckRestoredName(name string) error {
	if err := record.CheckBareTopic(name); err != nil {
		return err
	}
	switch source, isLetters := strings.CutSuffix(name, record.DeadSuffix); {
	case name == record.DefaultTopic:
		return &record.InvalidError{Field: "topic", Why: `"default" cannot be replaced; restore it under another name with -as`}
	case isLetters:
		return &record.InvalidError{Field: "topic", Why: fmt.Sprintf(
			"%q holds dead letters, which return with topic %q; to restore only them, choose another name with -as", name, source)}
	}
	return nil
}

func (c *MirrorChange) checkRestore() error {
	if c.Restore == (RestoreChange{}) {
		return nil
	}
	if !c.Restore.IsSet || c.Op >= Bind || len(c.Patterns) != 1 {
		return ErrMalformed
	}
	return CheckRestoredName(c.Patterns[0])
}

// WithLetters returns the name of a topic, followed by the names that its dead letters, and theirs, can have.
func WithLetters(topic string) (names []string) {
	for ; len(topic) <= record.MaxStoredName; topic += record.DeadSuffix {
		names = append(names, topic)
	}
	return names
}
