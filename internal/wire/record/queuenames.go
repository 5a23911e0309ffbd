package record

import (
	"fmt"
	"slices"
	"strings"
)

// MaxQueueNames is the most bytes in a QueueNames. It is part of the format.
const MaxQueueNames = 4096

// QueueNames is a set of the names of queues, oldest first and separated by spaces.
type QueueNames string

// All returns the names, oldest first.
func (q QueueNames) All() []string { return strings.Fields(string(q)) }

// Has reports whether q has a name.
func (q QueueNames) Has(name string) bool { return slices.Contains(q.All(), name) }

// With returns q with that name as its newest, and without the oldest ones that then exceed MaxQueueNames.
func (q QueueNames) With(name string) QueueNames {
	others := slices.DeleteFunc(q.All(), func(other string) bool { return other == name })
	all := strings.Join(append(others, name), " ")
	for len(all) > MaxQueueNames {
		_, all, _ = strings.Cut(all, " ")
	}
	return QueueNames(all)
}

// Check returns an *InvalidError if q is too long, or has a name that no queue can have.
func (q QueueNames) Check() error {
	if len(q) > MaxQueueNames {
		return &InvalidError{"deleted_queues", fmt.Sprintf("%d bytes exceed the limit of %d", len(q), MaxQueueNames)}
	}
	for _, name := range q.All() {
		if err := (Consumer{Topic: DefaultTopic, Name: name, Queue: true}).Check(); err != nil {
			return err
		}
	}
	return nil
}
