package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// The types for -format json.
type (
	topicJSON struct {
		Name      string    `json:"name"`
		ID        uint64    `json:"id"`
		Lowest    uint64    `json:"lowest_offset"`
		Next      uint64    `json:"next_offset"`
		Bytes     uint64    `json:"bytes"`
		Held      uint64    `json:"held_bytes"`
		LastWrite time.Time `json:"last_write,omitzero"`
		Retain    float64   `json:"retain_seconds"` // 0: the cluster's retention applies
	}
	deleteTopicResult struct {
		Name      string     `json:"name"`
		ID        uint64     `json:"id"`
		HoldsMost *topicJSON `json:"holds_most"` // null: no topic holds any space
		consumerNames
	}
)

func newTopicJSON(t *logv1.Topic) *topicJSON {
	s := &topicJSON{
		Name: t.GetName(), ID: t.GetId(), Lowest: t.GetLowest(), Next: t.GetNext(),
		Bytes: t.GetBytes(), Held: t.GetHeldBytes(), Retain: float64(t.GetRetainSeconds()),
	}
	if t.GetLastWrite() != 0 {
		s.LastWrite = time.Unix(0, t.GetLastWrite()).UTC()
	}
	return s
}

func (s *topicJSON) lastWrite() string {
	if s.LastWrite.IsZero() {
		return ""
	}
	return s.LastWrite.Format(time.RFC3339)
}

func writeTopics(w io.Writer, format cli.Format, topics []*logv1.Topic) error {
	header := []string{"TOPIC", "LOWEST", "NEXT", "SIZE", "HOLDS", "RETAIN", "LAST WRITE"}
	return cli.WriteList(w, format, topics, newTopicJSON, header, func(s *topicJSON) []any {
		return []any{s.Name, s.Lowest, s.Next, syntax.CompactSize(s.Bytes), syntax.CompactSize(s.Held), ageText(s.Retain), s.lastWrite()}
	})
}

func writeTopic(w io.Writer, format cli.Format, title string, t *logv1.Topic) error {
	s := newTopicJSON(t)
	if format == cli.JSON {
		return cli.WriteJSON(w, s)
	}
	return cli.WriteFacts(w, title+" "+s.Name, []cli.Fact{
		{Name: "ID", Value: fmt.Sprint(s.ID)},
		{Name: "Offsets", Value: fmt.Sprintf("[%d, %d)", s.Lowest, s.Next)},
		{Name: "Size", Value: syntax.CompactSize(s.Bytes)},
		{Name: "Holds", Value: syntax.CompactSize(s.Held) + " of each node's disk"},
		{Name: "Retain", Value: cmp.Or(ageText(s.Retain), "as the cluster does")},
		{Name: "Last Write", Value: cmp.Or(s.lastWrite(), "-")},
	})
}

// ageText returns an age as people type it, like 168h, or "" for 0.
func ageText(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(time.Duration(seconds * float64(time.Second)).String())
}
