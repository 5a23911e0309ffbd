package topiclist

import (
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// IsTopicOrLetters reports whether a bare name is that of a topic, of its dead letters, of their dead letters, and so on.
func IsTopicOrLetters(name, topic string) bool {
	suffixes, hasPrefix := strings.CutPrefix(name, topic)
	return hasPrefix && strings.ReplaceAll(suffixes, record.DeadSuffix, "") == ""
}
