package cli

import (
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// NameArg returns the name of a topic, cursor or queue as the last argument of a command that the user is to run.
func NameArg(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + name // it would be taken for a flag
	}
	return name
}

// WholeTopicArg is NameArg for a command that takes no partition, like logd topic set.
func WholeTopicArg(name string) string { return NameArg(record.BaseTopic(name)) }
