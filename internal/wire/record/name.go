package record

import (
	"fmt"
	"strconv"
	"strings"
)

const (
	// MaxTopicName is the length of the longest name that a user can give to a topic or a queue.
	MaxTopicName = 249
	// MaxStoredName is the length of the longest name with its partition and DeadSuffix, or of a cursor.
	MaxStoredName = 255
	// MaxLegacyName is the length of the longest name before format 4.
	MaxLegacyName = 128
	// MaxPartitions is how many partitions a topic may have.
	MaxPartitions = 1000
)

// CheckTopic returns an *InvalidError unless name is that of a topic, of a partition like orders:1, or of the dead
// letters of either.
func CheckTopic(name string) error {
	if name == "" {
		return &InvalidError{"topic", `the name is empty; the unnamed log is "default"`}
	}
	base, _, isPartition := SplitPartition(name)
	switch {
	case !isPartition && strings.Contains(name, ":"):
		return &InvalidError{"topic", fmt.Sprintf("%.300q contains ':'; a name may contain only A-Z a-z 0-9 . _ - and a partition from 0 to %d, like orders:1", name, MaxPartitions-1)}
	case !strings.HasSuffix(name, DeadSuffix):
		return CheckBareTopic(base)
	case len(name) > MaxStoredName:
		return tooLong("topic", name, MaxStoredName)
	}
	return checkName("topic", base, MaxStoredName, "._-")
}

// CheckBareTopic returns an *InvalidError unless name follows Kafka's rule: it is 1 to 249 of [A-Za-z0-9._-], and
// neither "." nor "..".
func CheckBareTopic(name string) error { return checkName("topic", name, MaxTopicName, "._-") }

// checkName checks the name in a request's field. It may have letters, digits and the given punctuation.
func checkName(field, name string, limit int, punctuation string) error {
	switch {
	case name == "":
		return &InvalidError{field, "the name is empty"}
	case len(name) > limit:
		return tooLong(field, name, limit)
	case name == "." || name == "..":
		return &InvalidError{field, fmt.Sprintf("%q is no name, since a URL cannot have it", name)}
	}
	for _, c := range name {
		if !isAlphanumeric(c) && !strings.ContainsRune(punctuation, c) {
			return &InvalidError{field, fmt.Sprintf("%q contains %q; a name may contain only A-Z a-z 0-9 . _ -", name, c)}
		}
	}
	return nil
}

func tooLong(field, name string, limit int) error {
	return &InvalidError{field, fmt.Sprintf("the name has %d bytes, which exceeds the limit of %d", len(name), limit)}
}

func isAlphanumeric(c rune) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

// IsLegacyName reports whether the formats before 4 allow a valid name of a topic, cursor or queue.
func IsLegacyName(name string) bool {
	return name != "" && len(name) <= MaxLegacyName && isAlphanumeric(rune(name[0])) && !strings.Contains(name, ":")
}

// SplitPartition takes the partition out of a name: orders:1.dead gives orders.dead and 1. It returns a name without a
// well-formed partition as it is.
func SplitPartition(name string) (base string, partition int, isPartition bool) {
	topic, rest, hasColon := strings.Cut(name, ":")
	if !hasColon {
		return name, 0, false
	}
	digits := trimDeadSuffixes(rest)
	partition, err := strconv.Atoi(digits)
	isNumber := err == nil && 0 <= partition && partition < MaxPartitions && strconv.Itoa(partition) == digits
	if !isNumber || topic == "" || partition > 0 && strings.HasSuffix(topic, DeadSuffix) {
		return name, 0, false
	}
	return topic + rest[len(digits):], partition, true
}

func trimDeadSuffixes(name string) string {
	for strings.HasSuffix(name, DeadSuffix) {
		name = strings.TrimSuffix(name, DeadSuffix)
	}
	return name
}

// BaseTopic returns name without its partition. Permissions and patterns go by the result.
func BaseTopic(name string) string {
	base, _, _ := SplitPartition(name)
	return base
}

// PartitionName returns the name by which a caller means only one partition of base: orders:0, or orders:1.dead.
func PartitionName(base string, partition int) string {
	topic := trimDeadSuffixes(base)
	if topic == "" {
		topic = base
	}
	return topic + ":" + strconv.Itoa(partition) + base[len(topic):]
}

// RowName returns the name under which the cluster stores a partition of base. Partition 0 has the bare name, so that
// growing a topic renames nothing.
func RowName(base string, partition int) string {
	if partition == 0 {
		return base
	}
	return PartitionName(base, partition)
}

// ResolveTopic returns the RowName for a caller's name, and whether the caller has named a partition.
func ResolveTopic(name string) (row string, namesPartition bool) {
	base, partition, isPartition := SplitPartition(name)
	if partition == 0 {
		return base, isPartition
	}
	return name, true
}

// GroupCursor returns the name of the cursors of a Kafka group. A byte that names cannot have becomes a colon and two hex
// digits. The result may exceed MaxStoredName.
func GroupCursor(group string) string {
	isDots := group == "." || group == ".."
	name := make([]byte, 0, len(group))
	for _, c := range []byte(group) {
		if isAlphanumeric(rune(c)) || c == '_' || c == '-' || c == '.' && !isDots {
			name = append(name, c)
		} else {
			name = fmt.Appendf(name, ":%02x", c)
		}
	}
	return string(name)
}

// GroupOfCursor is the inverse of GroupCursor, for a name that CheckCursor accepts.
func GroupOfCursor(name string) string {
	var group []byte
	for {
		plain, rest, _ := strings.Cut(name, ":")
		group = append(group, plain...)
		if len(rest) < 2 {
			return string(group)
		}
		c, _ := strconv.ParseUint(rest[:2], 16, 8) // CheckCursor finds a malformed escape by encoding the result again
		group = append(group, byte(c))
		name = rest[2:]
	}
}

// CheckCursor returns an *InvalidError unless a cursor can have the name.
func CheckCursor(name string) error {
	if strings.Contains(name, ":") && GroupCursor(GroupOfCursor(name)) == name {
		return checkName("cursor", name, MaxStoredName, "._-:")
	}
	return checkName("cursor", name, MaxStoredName, "._-")
}
