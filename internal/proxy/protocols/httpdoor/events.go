package httpdoor

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	eventsType = "text/event-stream"

	// The names of the events that carry a problem and not a record. Browsers use the name "error" themselves.
	eventReset   = "reset"   // records are gone, and the tail resumes at the earliest one
	eventFailure = "failure" // the tail ends

	maxHeaderDelay    = time.Second      // a tail sends status 200 after this time, even if no node has responded
	keepaliveInterval = 15 * time.Second // keeps intermediate HTTP proxies from closing an idle tail
)

// partitionRecord is the data of an event in a topic with several partitions.
type partitionRecord struct {
	partition uint32
	record    *logv1.Record
}

// eventWriter writes server-sent events. The first write responds with 200.
type eventWriter struct {
	form valueForm

	mu        sync.Mutex
	w         http.ResponseWriter // guarded by mu
	open      bool                // guarded by mu
	keepalive *time.Timer         // nil: stopped; guarded by mu
	cause     string              // the reason for waiting that the client last received; guarded by mu
}

// startEvents returns an event writer that sends periodic keepalive comments until its stop method is called.
func startEvents(w http.ResponseWriter, form valueForm) *eventWriter {
	e := &eventWriter{w: w, form: form}
	// The callback takes a nil timer for a stopped one, so it must not run before the assignment.
	e.mu.Lock()
	defer e.mu.Unlock()
	e.keepalive = time.AfterFunc(maxHeaderDelay, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		// The timer may have fired during stop, and a write after the handler has returned is not allowed.
		if e.keepalive == nil {
			return
		}
		if err := e.comment(""); err == nil {
			e.keepalive.Reset(keepaliveInterval)
		}
	})
	return e
}

// stop ends the keepalive comments. Once it returns, the timer's goroutine writes nothing more.
func (e *eventWriter) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.keepalive.Stop()
	e.keepalive = nil
}

func (e *eventWriter) isOpen() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.open
}

// send adds an event and flushes.
func (e *eventWriter) send(name, id string, data any) error {
	if err := e.add(name, id, data); err != nil {
		return err
	}
	return e.flush()
}

// flush sends the buffered events to the client.
func (e *eventWriter) flush() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return http.NewResponseController(e.w).Flush()
}

// add buffers an event, of which each part is optional. An id without data only moves the point
// at which a browser resumes.
func (e *eventWriter) add(name, id string, data any) error {
	var head string
	if name != "" {
		head = "event: " + name + "\n"
	}
	if id != "" {
		head += "id: " + id + "\n"
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.cause = ""
	return e.write(head, data)
}

// reportWaiting writes a comment that says why no records come, unless the last one said the same.
func (e *eventWriter) reportWaiting(cause string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if cause == e.cause {
		return nil
	}
	e.cause = cause
	return e.comment(" waiting: " + cause)
}

// comment sends a comment, after the buffered events. mu is held.
func (e *eventWriter) comment(text string) error {
	if err := e.write(":"+text+"\n", nil); err != nil {
		return err
	}
	return http.NewResponseController(e.w).Flush()
}

// write buffers one block. mu is held.
func (e *eventWriter) write(head string, data any) error {
	if !e.open {
		e.open = true
		e.w.Header().Set("Content-Type", eventsType)
		e.w.Header().Set("X-Accel-Buffering", "no") // for nginx
		head = "retry: 1000\n" + head
		if e.keepalive != nil {
			e.keepalive.Reset(keepaliveInterval)
		}
	}
	fmt.Fprint(e.w, head) // if this write fails, the final write below fails too
	if data != nil {
		fmt.Fprint(e.w, "data: ")
		if err := e.writeData(data); err != nil {
			return err
		}
	}
	_, err := fmt.Fprint(e.w, "\n")
	return err
}

func (e *eventWriter) writeData(data any) error {
	switch data := data.(type) {
	case *logv1.Record:
		return e.form.writeRecord(e.w, data)
	case partitionRecord:
		return e.form.inPartition(&data.partition).writeRecord(e.w, data.record)
	}
	return writeJSON(e.w, data)
}
