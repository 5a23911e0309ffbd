package testutil

import (
	"bytes"
	"slices"
	"strings"
	"sync"
)

// Log collects log lines for a test that reads them while they are written.
type Log struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// With returns the lines that contain all of parts.
func (l *Log) With(parts ...string) []string { return LinesWith(l.String(), parts...) }

// LinesWith returns the lines of text that contain all of parts.
func LinesWith(text string, parts ...string) (found []string) {
	for line := range strings.Lines(text) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			found = append(found, line)
		}
	}
	return found
}
