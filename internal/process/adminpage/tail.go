package adminpage

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/wire/record"
)

const (
	tailInitialRecords = 10                     // records at the beginning of a stream
	tailRate           = 20                     // records a second; more are only counted
	tailPollInterval   = 250 * time.Millisecond // time between two checks for new records
	tailReadTimeout    = 2 * time.Second        // limit for reading one record
	tailRetryPause     = 2 * time.Second        // pause after a record that could not be read
	tailKeepalive      = 15 * time.Second       // time between two keepalives on a quiet stream
	maxValueBytes      = 1024                   // bytes of a value or key that are shown
)

// ErrGone is returned by Tail.Read for a record that retention or compaction has removed.
var ErrGone = errors.New("the record is no longer available")

// Tail reads the newest records.
type Tail struct {
	Topic string
	// Bounds returns the id of the topic, or 0 if that is unknown, and its range [lowest, next).
	Bounds func() (id uint64, lowest, next record.Offset)
	// Read reads one record. An error other than ErrGone is shown to the viewer.
	Read func(ctx context.Context, offset record.Offset) (Record, error)
	// RequiredHeader is a header that every request needs, except those of the page itself. Empty: none.
	RequiredHeader string
}

// Record is a record to show.
type Record struct {
	Offset      record.Offset
	Time        time.Time
	Key         []byte
	Value       []byte
	Headers     int // the number of headers
	IsTombstone bool
}

// tailRecord is a Record as the stream contains it.
type tailRecord struct {
	Offset    record.Offset `json:"offset"`
	Time      time.Time     `json:"time"`
	Key       *content      `json:"key,omitempty"`
	Value     content       `json:"value"`
	Headers   int           `json:"headers,omitempty"`
	Tombstone bool          `json:"tombstone,omitempty"`
}

// content is a key or value: as text if it is text, otherwise in base64.
type content struct {
	Text   string `json:"text"`
	Base64 bool   `json:"base64,omitempty"`
	Bytes  int    `json:"bytes"` // the full length
	Cut    bool   `json:"cut,omitempty"`
}

func contentOf(b []byte) content {
	c := content{Bytes: len(b)}
	if len(b) > maxValueBytes {
		b = b[:maxValueBytes]
		c.Cut = true
		for range utf8.UTFMax - 1 { // do not cut within a character
			if r, n := utf8.DecodeLastRune(b); r != utf8.RuneError || n != 1 {
				break
			}
			b = b[:len(b)-1]
		}
	}
	if !isText(b) {
		c.Base64 = true
		c.Text = base64.StdEncoding.EncodeToString(b)
		return c
	}
	c.Text = string(b)
	return c
}

// isText returns whether b is text for people. Joiners and spaces of any width are part of a
// text; control characters are not.
func isText(b []byte) bool {
	if !utf8.Valid(b) {
		return false
	}
	for _, r := range string(b) {
		isSpace := r == '\n' || r == '\t' || r == '\r'
		if unicode.IsControl(r) && !isSpace {
			return false
		}
	}
	return true
}

// tail serves /api/tail with the last few records and then with new ones, but only as many as a
// person can follow.
func (p *Page) tail(w http.ResponseWriter, r *http.Request) {
	if p.cfg.Tail == nil {
		why := p.cfg.NoTail
		if why == "" {
			why = "records are not shown here"
		}
		http.Error(w, why, http.StatusNotFound)
		return
	}
	// A program that fetches URLs for its users must not get here what the listener for clients refuses it.
	if name := p.cfg.Tail.RequiredHeader; name != "" && r.Header.Get(name) == "" && r.Header.Get("Sec-Fetch-Site") != "same-origin" {
		http.Error(w, "this proxy requires the header "+name+", with any value", http.StatusForbidden)
		return
	}
	s, leave := p.openStream(w, p.tails)
	if s == nil {
		return
	}
	defer leave()
	t := &tailer{Tail: p.cfg.Tail, refilledAt: time.Now(), tokens: tailRate}
	tick := time.NewTicker(tailPollInterval)
	defer tick.Stop()
	lastSent := time.Now()
	for {
		b, err := t.next(r.Context())
		switch {
		case err != nil:
			p.log.Error("a record cannot be encoded", "err", err)
			return
		case len(b) > 0:
			lastSent = time.Now()
			if !s.send(b) {
				return
			}
		case time.Since(lastSent) >= tailKeepalive:
			lastSent = time.Now()
			if !s.send([]byte(": quiet\n\n")) {
				return
			}
		}
		select {
		case <-tick.C:
		case <-p.closed:
			s.send([]byte("event: end\ndata: {}\n\n"))
			return
		case <-r.Context().Done():
			return
		}
	}
}

// tailer is the state of one stream of records.
type tailer struct {
	*Tail
	started    bool
	id         uint64        // the id of the topic that cursor belongs to
	cursor     record.Offset // the next offset to show
	tokens     float64       // records that may be sent now
	refilledAt time.Time     // when tokens was last increased
	retryAt    time.Time     // do not read before this time
}

// next returns the messages to send now.
func (t *tailer) next(ctx context.Context) (b []byte, err error) {
	now := time.Now()
	t.tokens = min(tailRate, t.tokens+now.Sub(t.refilledAt).Seconds()*tailRate)
	t.refilledAt = now
	id, lowest, next := t.Bounds()
	if now.Before(t.retryAt) || next == 0 {
		return nil, nil
	}
	if !t.started || id != 0 && id != t.id {
		if t.id != 0 {
			b = append(b, "event: recreated\ndata: {}\n\n"...)
		}
		t.started = true
		t.id = id
		t.cursor = max(lowest, next-min(next, tailInitialRecords))
	}
	from := max(t.cursor, lowest)
	if n := record.Offset(t.tokens); next > from && next-from > n {
		from = next - n
	}
	if skipped := uint64(from - t.cursor); skipped > 0 {
		b, err = appendEvent(b, "skipped", 0, map[string]uint64{"count": skipped})
		if err != nil {
			return nil, err
		}
		t.cursor = from
	}
	for t.cursor < next && t.tokens >= 1 {
		read, cancel := context.WithTimeout(ctx, tailReadTimeout)
		rec, rerr := t.Read(read, t.cursor)
		cancel()
		switch {
		case errors.Is(rerr, ErrGone):
			b, err = appendEvent(b, "skipped", 0, map[string]uint64{"count": 1})
		case ctx.Err() != nil:
			return nil, nil //nolint:nilerr // the viewer has gone
		case rerr != nil:
			t.retryAt = time.Now().Add(tailRetryPause)
			return appendEvent(b, "trouble", 0, map[string]string{"text": rerr.Error()})
		default:
			shown := tailRecord{Offset: rec.Offset, Time: rec.Time, Value: contentOf(rec.Value), Headers: rec.Headers, Tombstone: rec.IsTombstone}
			if len(rec.Key) > 0 {
				key := contentOf(rec.Key)
				shown.Key = &key
			}
			b, err = appendEvent(b, "record", 0, shown)
		}
		if err != nil {
			return nil, err
		}
		t.cursor++
		t.tokens--
	}
	return b, nil
}
