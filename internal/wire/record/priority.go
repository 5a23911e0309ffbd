package record

import (
	"fmt"
	"strconv"
	"strings"
)

// Priority says how urgent a job is, from 1 for the most urgent to LastPriority. An ordinary job has 0.
//
// It is stored as a due time of so many milliseconds after 1970. Queues sort their jobs by time, and backups and mirrors keep
// due times, so priorities need no format of their own. Only this file knows that encoding.
type Priority uint8

// LastPriority is the least urgent priority. It still comes before every ordinary job.
const LastPriority Priority = 9

// ParsePriority reads a decimal priority. The error is an *InvalidError for the named field.
func ParsePriority(field, text string) (Priority, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 8)
	if err != nil || n == 0 || Priority(n) > LastPriority {
		return 0, &InvalidError{field, fmt.Sprintf("must be a whole number from 1, the most urgent, to %d, like 3, not %.40q", LastPriority, text)}
	}
	return Priority(n), nil
}

// PriorityOf is ParsePriority for a number.
func PriorityOf(field string, n uint64) (Priority, error) {
	return ParsePriority(field, strconv.FormatUint(n, 10))
}

// Stored returns the due time that stands for p.
func (p Priority) Stored() Millis { return Millis(p) }

// Split returns what a stored due time means: a time or a priority. The other result is 0.
func (m Millis) Split() (Millis, Priority) {
	if m > 0 && m <= LastPriority.Stored() {
		return 0, Priority(m)
	}
	return m, 0
}
