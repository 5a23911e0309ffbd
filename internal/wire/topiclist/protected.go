package topiclist

import (
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// ProtectedError refuses an action, such as "a trim", on a topic that topics.protect names. The leader returns it. So does a
// client that would otherwise first ask a question, or empty other topics.
func ProtectedError(topic, action string) error {
	return apierr.Precondition{Why: fmt.Sprintf("topic %q is protected, which rules out %s: to allow that, "+
		"remove its pattern from topics.protect on every node, and reload", record.BaseTopic(topic), action)}
}
