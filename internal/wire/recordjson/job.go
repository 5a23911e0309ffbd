package recordjson

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// ErrDueAndPriority refuses a job with both.
var ErrDueAndPriority = errors.New("a job has either a priority or a due time; once it is due, it passes a backlog anyway")

// NeedsAdd reports whether only Jobs.Add can append the line.
func (l Line) NeedsAdd() bool {
	deletesWithHeaders := l.Record.GetTombstone() && len(l.Record.GetHeaders()) > 0
	return l.ID != "" || l.Due.Priority != 0 || deletesWithHeaders
}

// Job returns the line as a job of Jobs.Add.
func (l Line) Job(topic string) *logv1.NewJob {
	job := &logv1.NewJob{Topic: topic, Record: l.Record, RequestId: l.ID}
	switch {
	case l.Record.GetTombstone():
		job.Record = &logv1.Record{Key: l.Record.GetKey(), Timestamp: l.Record.GetTimestamp(), Headers: l.Record.GetHeaders()}
		job.Delete = true
	case l.Due.Priority != 0:
		job.Due = &logv1.NewJob_Priority{Priority: uint32(l.Due.Priority)}
	case l.Due.At != 0:
		job.Due = &logv1.NewJob_At{At: l.Due.At}
	case l.Due.IsSet:
		job.Due = &logv1.NewJob_DelayMs{DelayMs: l.Due.DelayMillis()}
	}
	return job
}

// ParsePriority returns the Due of a job with that priority.
func ParsePriority(text string) (Due, error) {
	priority, err := record.ParsePriority("", text)
	if invalid, ok := errors.AsType[*record.InvalidError](err); ok {
		return Due{}, errors.New(invalid.Why)
	}
	return Due{IsSet: true, Priority: priority}, err
}

// ParseDueFields parses the fields "due" and "priority" of an object. Each may be absent or null.
func ParseDueFields(rawDue, rawPriority json.RawMessage) (Due, error) {
	due, err := parseDueValue(rawDue)
	switch {
	case err != nil:
		return Due{}, fmt.Errorf("due: %w", err)
	case isNull(rawPriority):
		return due, nil
	case due.IsSet:
		return Due{}, ErrDueAndPriority
	}
	// Data frames write the numbers of a column with gaps as 3.0.
	due, err = ParsePriority(strings.TrimSuffix(strings.Trim(string(rawPriority), `"`), ".0"))
	if err != nil {
		return Due{}, fmt.Errorf("priority: %w", err)
	}
	return due, nil
}

// parseID returns the request id in a string or a number, or "" for null.
func parseID(raw json.RawMessage) (string, error) {
	if isNull(raw) {
		return "", nil
	}
	if isComposite(raw) || raw[0] == 't' || raw[0] == 'f' {
		return "", fmt.Errorf(`%.40s is neither a string nor a number; write an id like "order-17"`, raw)
	}
	id, err := ParseScalar(raw)
	if err != nil {
		return "", err
	}
	return string(id), CheckID(string(id))
}

// CheckID refuses a text that cannot be a job's request id.
func CheckID(id string) error {
	if _, err := record.OneID([]string{id}); err != nil {
		return fmt.Errorf("the id %.40q has %d bytes, but %w", id, len(id), err)
	}
	if !utf8.ValidString(id) {
		return fmt.Errorf("the id %.40q is not UTF-8", id)
	}
	return nil
}

// CheckHasID refuses a line without the id that f asks for. A second import would append its record again.
func (f Fields) CheckHasID(l Line) error {
	if f.ID == "" || l.ID != "" || strings.HasSuffix(f.ID, "?") {
		return nil
	}
	return fmt.Errorf("%.80q holds no id; write %.81q if some records have none", f.ID, f.ID+"?")
}
