package apierr

import "strings"

// topicArg returns a name as the argument of logd topic set or create. They take no partition, and would take a leading dash
// for a flag.
func topicArg(name string) string {
	stem, rest, _ := strings.Cut(name, ":")
	name = stem + strings.TrimLeft(rest, "0123456789")
	if strings.HasPrefix(name, "-") {
		return "-- " + name
	}
	return name
}
