package record

import (
	"fmt"
	"iter"
)

const (
	// DefaultTopic is the topic of programs that name none. It always exists.
	DefaultTopic = "default"
	// DefaultTopicID is its id. Other topics have higher ones.
	DefaultTopicID = 1
	// MaxTopicName is the length of the longest name of a topic.
	MaxTopicName = 128
	// MaxParts is how many parts a batch may have. The cluster remembers a bit for each.
	MaxParts = 64
)

// CheckTopic returns an *InvalidError unless name is 1 to 128 of [A-Za-z0-9._-], and begins with a
// letter or a digit.
func CheckTopic(name string) error {
	if name == "" {
		return &InvalidError{"topic", `the name is empty; the unnamed log is "default"`}
	}
	return checkName("topic", name)
}

// checkName applies the rule of CheckTopic to the name in a request's field.
func checkName(field, name string) error {
	switch {
	case name == "":
		return &InvalidError{field, "the name is empty"}
	case len(name) > MaxTopicName:
		return &InvalidError{field, fmt.Sprintf("the name has %d bytes, which exceeds the limit of %d", len(name), MaxTopicName)}
	}
	for i, c := range name {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c != '.' && c != '_' && c != '-':
			return &InvalidError{field, fmt.Sprintf("%q contains %q; a name may contain only A-Z a-z 0-9 . _ -", name, c)}
		case i == 0:
			return &InvalidError{field, fmt.Sprintf("%q must begin with a letter or a digit", name)}
		}
	}
	return nil
}

// Part holds the records of a batch for one topic. A part and the Joined parts that follow it form a group, which is
// appended completely or not at all.
type Part struct {
	Topic   string
	Count   uint32
	Records []byte // Count times {uvarint length, record}

	Key         Key           // the hash of the group's request id, on its first part; zero: it has none
	Done        *Mark         // finishes a record of a cursor or queue, atomically with the group; only on its first part
	If          *KeyCondition // nil: the part has none
	Expected    Offset        // the offset that the first record must get, if Conditional
	Due         Millis        // when queues deliver the records; 0: at once. Schedule sets it
	Conditional bool
	Delete      bool // the leader has yet to turn the only record into a tombstone for its key
	Joined      bool // the part belongs to the group of the part before it
	// Refused is true if the leader has refused the part, and with it its group. The part has no records. It
	// goes into the log all the same, so that its producer's sequence moves on.
	Refused bool

	// An append-only topic takes only parts with one of these marks, and those of a mirror.
	HasWriter bool // AddWriter has prepared the records
	IsExempt  bool // an erasure or an import writes the part, so it may have tombstones and lack a writer
}

// Groups yields each group of parts, with the index of its first part.
func Groups(parts []Part) iter.Seq2[int, []Part] {
	return func(yield func(int, []Part) bool) {
		for from, to := 0, 1; from < len(parts); from, to = to, to+1 {
			for to < len(parts) && parts[to].Joined {
				to++
			}
			if !yield(from, parts[from:to]) {
				return
			}
		}
	}
}
