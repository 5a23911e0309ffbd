package testutil

import (
	"bufio"
	"context"
	"io"
	"iter"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Page is the complete response to a GET.
type Page struct {
	Code   int
	Header http.Header
	Body   string
}

// OneShot returns a client that closes each connection after its request, so that no goroutine
// outlives the test.
func OneShot() *http.Client { return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}} }

// Open sends a GET and returns the response, whose body the caller closes. header alternates names
// and values, and may name the Host.
func Open(ctx context.Context, client *http.Client, url string, header ...string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		if header[i] == "Host" {
			req.Host = header[i+1]
		} else {
			req.Header.Set(header[i], header[i+1])
		}
	}
	return client.Do(req)
}

// Fetch is like Open, but reads the body to its end. It does not treat any HTTP status as an error.
func Fetch(ctx context.Context, client *http.Client, url string, header ...string) (Page, error) {
	res, err := Open(ctx, client, url, header...)
	if err != nil {
		return Page{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return Page{res.StatusCode, res.Header, string(body)}, err
}

// Get is like Fetch, but uses a new connection. It fails the test unless a complete response arrives.
func Get(ctx context.Context, t testing.TB, url string, header ...string) Page {
	t.Helper()
	page, err := Fetch(ctx, OneShot(), url, header...)
	require.NoError(t, err)
	return page
}

// Event is a server-sent event with one line of data.
type Event struct{ ID, Kind, Data string }

// Events returns the events of a stream that have a kind, until the stream ends or fails.
func Events(stream io.Reader) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		var e Event
		for lines := bufio.NewScanner(stream); lines.Scan(); {
			field, value, _ := strings.Cut(lines.Text(), ": ")
			switch field {
			case "id":
				e.ID = value
			case "event":
				e.Kind = value
			case "data":
				e.Data = value
			case "":
				if e.Kind != "" && !yield(e) {
					return
				}
				e = Event{}
			}
		}
	}
}
