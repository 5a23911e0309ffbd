package adminpage

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/base/wait"
)

// Assets has the folder "assets". The console shares its style sheet and its icon.
//
//go:embed assets
var Assets embed.FS

//go:embed page.html
var pageHTML string

// Limits for the viewers of a page.
const (
	maxEventStreams = 16               // streams of events at a time
	maxTailStreams  = 4                // streams of records at a time
	writeTimeout    = 10 * time.Second // a write that takes longer ends the stream
	eventsShown     = 50               // events on the page, and at the beginning of a stream that does not resume
)

// policy is the Content-Security-Policy. It stops the page from loading or running anything from another origin, and
// stops the page's script from turning text into markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Config says what a Page shows. Its functions must not block for long, except for Tail.Read.
type Config struct {
	View   func() *View
	Status func() any // the response of /api/status, sent once a second in /api/events
	Events *events.Log
	Tail   *Tail        // nil: records are not shown
	NoTail string       // why records are not shown, for people
	Logger hclog.Logger // nil: quiet
}

// Page is the handler. It does not authenticate the viewer.
type Page struct {
	cfg      Config
	log      hclog.Logger
	template *template.Template
	mux      *http.ServeMux
	streams  chan struct{} // holds a token for each stream of events
	tails    chan struct{} // holds a token for each stream of records

	closeOnce sync.Once
	closed    chan struct{} // closed by Close; ends the streams
}

// New returns a Page.
func New(cfg Config) (*Page, error) {
	p := &Page{
		cfg: cfg, log: cfg.Logger, mux: http.NewServeMux(), closed: make(chan struct{}),
		streams: make(chan struct{}, maxEventStreams), tails: make(chan struct{}, maxTailStreams),
	}
	if p.log == nil {
		p.log = hclog.NewNullLogger()
	}
	var err error
	p.template, err = template.New("page").Funcs(template.FuncMap{"clock": formatClock, "word": severityName}).Parse(pageHTML)
	if err != nil {
		return nil, fmt.Errorf("admin page: %w", err)
	}
	files, err := fs.Sub(Assets, "assets")
	if err != nil {
		return nil, fmt.Errorf("admin page: %w", err)
	}
	p.mux.HandleFunc("GET /{$}", p.page)
	p.mux.Handle("GET /assets/", http.StripPrefix("/assets/", noListing(http.FileServerFS(files))))
	p.mux.HandleFunc("GET /api/events", p.events)
	p.mux.HandleFunc("GET /api/tail", p.tail)
	return p, nil
}

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	SetSecurityHeaders(w.Header())
	p.mux.ServeHTTP(w, r)
}

// SetSecurityHeaders isolates a page from other origins.
func SetSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
}

// Close ends the streams and refuses new ones. The owner of the server waits for them. Calling
// Close again is harmless.
func (p *Page) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	return nil
}

// noListing hides the lists of files in directories.
func noListing(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "" || r.URL.Path[len(r.URL.Path)-1] == '/' {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Cache-Control", "no-cache")
		next.ServeHTTP(w, r)
	})
}

// templateData is the data for the template.
type templateData struct {
	*View
	Main   []Table        // the first table of the View
	More   []Table        // the other tables, further down
	Events []events.Event // newest first
	Last   uint64         // id of the newest event; 0: there is none
	Tail   *Tail
	NoTail string
}

func (p *Page) page(w http.ResponseWriter, _ *http.Request) {
	s := templateData{View: p.cfg.View(), Tail: p.cfg.Tail, NoTail: p.cfg.NoTail}
	first := min(1, len(s.Tables))
	s.Main = s.Tables[:first]
	s.More = s.Tables[first:]
	for _, e := range p.cfg.Events.Last(eventsShown) {
		s.Events = append([]events.Event{e}, s.Events...)
		s.Last = e.ID
	}
	var body bytes.Buffer
	if err := p.template.Execute(&body, s); err != nil {
		p.log.Error("the page cannot be built", "err", err)
		http.Error(w, "the page cannot be built", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = body.WriteTo(w) // if the viewer has gone, there is nothing to do
}

// formatClock formats a time of day for the page.
func formatClock(t time.Time) string { return t.UTC().Format("15:04:05") }

// severityName returns the name of a severity on the page.
func severityName(s events.Severity) string {
	switch s {
	case events.Error:
		return "Error"
	case events.Warning:
		return "Warning"
	}
	return "Info"
}

// stream is the connection to one viewer.
type stream struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

// openStream takes a slot of the given semaphore and starts an event stream on w. It returns the stream and a function that
// frees the slot. If the page is closed or there are too many streams, it responds with an error and returns nil. It
// also returns nil if the viewer has gone.
func (p *Page) openStream(w http.ResponseWriter, slots chan struct{}) (*stream, func()) {
	if wait.IsClosed(p.closed) {
		http.Error(w, "stopping", http.StatusServiceUnavailable)
		return nil, nil
	}
	select {
	case slots <- struct{}{}:
	default:
		w.Header().Set("Retry-After", "5")
		http.Error(w, fmt.Sprintf("the limit of %d open streams is reached; close another tab of this page", cap(slots)), http.StatusServiceUnavailable)
		return nil, nil
	}
	s := &stream{w: w, control: http.NewResponseController(w)}
	w.Header().Set("Content-Type", "text/event-stream; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusOK)
	if !s.send([]byte("retry: 2000\n\n")) {
		<-slots
		return nil, nil
	}
	return s, func() { <-slots }
}

// send writes and flushes b, and returns whether the viewer still reads. It extends the write
// deadline of the server, which is meant for short requests. If that is not possible, the stream
// ends at the deadline, and the browser reconnects.
func (s *stream) send(b []byte) bool {
	_ = s.control.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := s.w.Write(b); err != nil {
		return false
	}
	return s.control.Flush() == nil
}

// appendEvent appends a server-sent event to b. JSON contains no line breaks, so the data is one
// line.
func appendEvent(b []byte, kind string, id uint64, v any) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return b, err
	}
	if id > 0 {
		b = append(strconv.AppendUint(append(b, "id: "...), id, 10), '\n')
	}
	return fmt.Appendf(b, "event: %s\ndata: %s\n\n", kind, data), nil
}

// events serves /api/events until the client goes or the process stops.
//
//	page=1   send the view of the page instead of the status
//	after=N  begin with the events above that id, instead of the newest few.
//	         A Last-Event-ID header takes precedence.
func (p *Page) events(w http.ResponseWriter, r *http.Request) {
	kind := "status"
	snapshot := func() any { return p.cfg.Status() }
	if r.URL.Query().Get("page") != "" {
		kind = "page"
		snapshot = func() any { return p.cfg.View() }
	}
	last, resumes := lastID(r)
	s, leave := p.openStream(w, p.streams)
	if s == nil {
		return
	}
	defer leave()

	if !resumes {
		if es := p.cfg.Events.Last(eventsShown); len(es) > 0 {
			last = es[0].ID - 1
		}
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	statusDue := true
	for {
		// Take the channel before reading the events, or one that comes in between would wake nobody.
		changed := p.cfg.Events.Changes()
		var b []byte
		var err error
		if statusDue {
			b, err = appendEvent(b, kind, 0, snapshot())
		}
		es, gone := p.cfg.Events.Since(last)
		if gone > 0 && err == nil {
			b, err = appendEvent(b, "gone", 0, map[string]uint64{"count": gone})
		}
		for _, e := range es {
			if err == nil {
				b, err = appendEvent(b, "event", e.ID, e)
			}
			last = e.ID
		}
		if err != nil {
			p.log.Error("an event cannot be encoded", "err", err)
			return
		}
		if len(b) > 0 && !s.send(b) {
			return
		}
		statusDue = false
		select {
		case <-changed:
		case <-tick.C:
			statusDue = true
		case <-p.closed:
			s.send([]byte("event: end\ndata: {}\n\n"))
			return
		case <-r.Context().Done():
			return
		}
	}
}

// lastID returns the id of the last event that the client has. ok is false if the request names
// none.
func lastID(r *http.Request) (id uint64, ok bool) {
	for _, s := range []string{r.Header.Get("Last-Event-ID"), r.URL.Query().Get("after")} {
		if id, err := strconv.ParseUint(s, 10, 64); err == nil {
			return id, true
		}
	}
	return 0, false
}
