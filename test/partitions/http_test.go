package partitions

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/stretchr/testify/require"
)

type recordJSON struct {
	Key, Value string
	Tombstone  bool
}

func (r recordJSON) write() write {
	if r.Tombstone {
		return write{r.Key, tombstone}
	}
	return write{r.Key, r.Value}
}

type response struct {
	status int
	header http.Header
	body   string
}

// send requests a path below the twin's topic. header has names and values in turn.
func (w *world) send(ctx context.Context, method string, tw *twin, path, body string, header ...string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+w.cluster.Proxy()+"/v1/topics/"+tw.name+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return w.http.Do(req)
}

func (w *world) fetch(ctx context.Context, method string, tw *twin, path, body string, header ...string) (response, error) {
	resp, err := w.send(ctx, method, tw, path, body, header...)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return response{resp.StatusCode, resp.Header, string(text)}, err
}

func (w *world) request(method string, tw *twin, path, body string, header ...string) response {
	resp, err := w.fetch(w.ctx, method, tw, path, body, header...)
	require.NoError(w.t, err, "%s of %s", path, tw.name)
	return resp
}

func (w *world) writeOverHTTP(tw *twin, r write, condition ...string) (isAccepted bool) {
	method, body := http.MethodPut, r.value
	if r.value == tombstone {
		method, body = http.MethodDelete, ""
	}
	resp := w.request(method, tw, "/keys/"+r.key, body, condition...)
	require.Contains(w.t, []int{http.StatusOK, http.StatusPreconditionFailed}, resp.status, "%s with %v: %s", tw.name, condition, resp.body)
	return resp.status == http.StatusOK
}

// list follows the links from page to page.
func (w *world) list(tw *twin, query string) (writes []write) {
	for query != "" {
		resp := w.request(http.MethodGet, tw, "/records"+query, "")
		require.Equal(w.t, http.StatusOK, resp.status, "%s of %s: %s", query, tw.name, resp.body)
		for line := range strings.Lines(resp.body) {
			var r recordJSON
			require.NoError(w.t, json.Unmarshal([]byte(line), &r))
			writes = append(writes, r.write())
		}
		query, _, _ = strings.Cut(strings.TrimPrefix(resp.header.Get("Link"), "<"), ">")
	}
	return writes
}

// eventStream reads server-sent events, and reconnects as a browser does.
type eventStream struct {
	connect func(lastID string) (io.ReadCloser, error)
	body    io.ReadCloser // nil before a reconnection
	lines   *bufio.Scanner
	lastID  string
}

func (s *eventStream) open() (err error) {
	s.body, err = s.connect(s.lastID)
	s.lines = bufio.NewScanner(s.body)
	return err
}

func (s *eventStream) hangUp() {
	if s.body != nil {
		_ = s.body.Close()
		s.body = nil
	}
}

func (s *eventStream) next() (r recordJSON, _ error) {
	if s.body == nil {
		if err := s.open(); err != nil {
			return r, err
		}
	}
	var name, data string
	for s.lines.Scan() {
		switch field, value, _ := strings.Cut(s.lines.Text(), ": "); {
		case field == "id":
			s.lastID = value
		case field == "event":
			name = value
		case field == "data":
			data = value
		case s.lines.Text() != "" || data == "":
		case name != "":
			return r, fmt.Errorf("event %s: %s", name, data)
		default:
			err := json.Unmarshal([]byte(data), &r)
			return r, err
		}
	}
	return r, cmp.Or(s.lines.Err(), io.ErrUnexpectedEOF)
}

// tail reconnects after that many events, or with 0 never.
func (w *world) tail(ctx context.Context, tw *twin, eventsPerConnection int) source {
	s := &eventStream{connect: func(lastID string) (io.ReadCloser, error) {
		header := []string{"Accept", "text/event-stream"}
		if lastID != "" {
			header = append(header, "Last-Event-ID", lastID)
		}
		resp, err := w.send(ctx, http.MethodGet, tw, "/records?from=earliest", "", header...)
		if err != nil {
			return nil, err
		}
		if resp.StatusCode != http.StatusOK {
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body) // the status alone fails the test
			return nil, fmt.Errorf("after event %q: %s: %s", lastID, resp.Status, text)
		}
		return resp.Body, nil
	}}
	require.NoError(w.t, s.open())
	w.t.Cleanup(s.hangUp)
	received := 0
	return func() ([]write, error) {
		r, err := s.next()
		received++
		if received == eventsPerConnection {
			received = 0
			s.hangUp()
		}
		return []write{r.write()}, err
	}
}

// httpCursor reads in batches, and keeps only the last done token.
func (w *world) httpCursor(ctx context.Context, tw *twin) source {
	query := url.Values{"n": {"9"}, "wait": {"1s"}}
	return func() (writes []write, _ error) {
		resp, err := w.fetch(ctx, http.MethodPost, tw, "/cursors/http/next?"+query.Encode(), "")
		if err != nil {
			return nil, err
		}
		var batch struct {
			Done    string
			Records []recordJSON
		}
		if resp.status != http.StatusOK || json.Unmarshal([]byte(resp.body), &batch) != nil {
			return nil, fmt.Errorf("status %d: %s", resp.status, resp.body)
		}
		if batch.Done != "" {
			query.Set("done", batch.Done)
		}
		for _, r := range batch.Records {
			writes = append(writes, r.write())
		}
		return writes, nil
	}
}
