package events

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/base/wait"
)

// Severity says how serious an event is.
type Severity string

// The severities.
const (
	Info    Severity = "info"
	Warning Severity = "warning"
	Error   Severity = "error"
)

// Event is one thing that happened.
type Event struct {
	ID       uint64    `json:"id"`
	Time     time.Time `json:"time"`
	Kind     string    `json:"kind"` // one of a few words, such as leader, hold or ejected
	Severity Severity  `json:"severity"`
	Node     string    `json:"node_id,omitempty"` // the node that the event is about
	Text     string    `json:"text"`              // a sentence
	Count    uint64    `json:"count,omitempty"`   // the number in the sentence
	Times    int       `json:"times,omitempty"`   // if above 1: the number of events of this kind and node, of which this is the last
}

// Limits of a Log.
const (
	maxEvents    = 256 // how many events are kept
	maxTextBytes = 512 // bytes of a text
	maxNameBytes = 128 // bytes of a kind or node
	maxKeys      = 256 // pairs of kind and node that are distinguished within the window

	// Events of one kind and node within this window are combined. The window is below a second, so that events
	// reported once a second stay separate.
	window = 900 * time.Millisecond
)

// Log holds the newest events. All methods are safe for concurrent use. On a nil Log they do
// nothing.
type Log struct {
	mu        sync.Mutex
	ring      [maxEvents]Event  // event id is at id % maxEvents; guarded by mu
	first     uint64            // id of the first event ever; guarded by mu, but never changed
	next      uint64            // id of the next event; guarded by mu
	changed   wait.Signal       // fires whenever next changes; guarded by mu
	lastAdded map[key]time.Time // when the last event of each key was added; guarded by mu
	pending   map[key]*Event    // the events that came within the window after that; guarded by mu
}

type key struct{ kind, node string }

// New returns an empty Log. Its ids begin at the current time in microseconds, so that they are
// above those of earlier processes.
func New() *Log {
	first := uint64(time.Now().UnixMicro())
	return &Log{first: first, next: first, lastAdded: map[key]time.Time{}, pending: map[key]*Event{}}
}

// Add adds e and sets its ID and Time. If an event of the same kind and node came just before,
// Add only counts e. Flush then adds all of those as one event.
func (l *Log) Add(e Event) {
	if l == nil {
		return
	}
	e.Time = time.Now()
	e.Kind = clip(e.Kind, maxNameBytes)
	e.Node = clip(e.Node, maxNameBytes)
	e.Text = clip(e.Text, maxTextBytes)
	e.Severity = cmp.Or(e.Severity, Info)
	l.mu.Lock()
	defer l.mu.Unlock()
	k := key{e.Kind, e.Node}
	last, seen := l.lastAdded[k]
	switch p := l.pending[k]; {
	case p != nil:
		e.Count += p.Count
		e.Times = p.Times + 1
		l.pending[k] = &e
	case seen && e.Time.Sub(last) < window:
		e.Times = 1
		l.pending[k] = &e
	default:
		l.put(k, e)
	}
}

// Addf adds an event that has only a text.
func (l *Log) Addf(kind string, severity Severity, node, format string, args ...any) {
	if l == nil {
		return
	}
	l.Add(Event{Kind: kind, Severity: severity, Node: node, Text: fmt.Sprintf(format, args...)})
}

// put gives e an id and stores it. The caller holds mu.
func (l *Log) put(k key, e Event) {
	if len(l.lastAdded) < maxKeys {
		l.lastAdded[k] = e.Time
	}
	if e.Times == 1 {
		e.Times = 0
	}
	e.ID = l.next
	l.ring[l.next%maxEvents] = e
	l.next++
	l.changed.Fire()
}

// Flush adds the events that Add has only counted, if their window is over. Call it about once a
// second.
func (l *Log) Flush() {
	if l == nil {
		return
	}
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, at := range l.lastAdded {
		if now.Sub(at) < window {
			continue
		}
		delete(l.lastAdded, k)
		if p := l.pending[k]; p != nil {
			delete(l.pending, k)
			l.put(k, *p)
		}
	}
}

// Changes returns a channel that is closed when there is a new event. To miss none, call Changes
// before Since. On a nil Log, the channel is never closed.
func (l *Log) Changes() <-chan struct{} {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed.Next()
}

// Since returns the events with ids above id, oldest first, and how many of them are no longer
// kept. If this Log has never assigned the id, for instance because it comes from another
// process, Since returns all events.
func (l *Log) Since(id uint64) (es []Event, dropped uint64) {
	if l == nil {
		return nil, 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest := l.first
	if l.next-l.first > maxEvents {
		oldest = l.next - maxEvents
	}
	from := oldest
	switch {
	case id >= l.next || id < l.first: // not an id of this Log
	case id+1 < oldest:
		dropped = oldest - (id + 1)
	default:
		from = id + 1
	}
	for i := from; i < l.next; i++ {
		es = append(es, l.ring[i%maxEvents])
	}
	return es, dropped
}

// Last returns the newest n events, oldest first.
func (l *Log) Last(n int) []Event {
	es, _ := l.Since(0)
	return es[max(0, len(es)-n):]
}

// clip returns s as valid UTF-8. If s is longer than limit bytes, clip truncates it and appends an ellipsis.
func clip(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit]
		for !utf8.ValidString(s) && len(s) > limit-utf8.UTFMax {
			s = s[:len(s)-1]
		}
		s += "…"
	}
	return strings.ToValidUTF8(s, "�")
}
