package readers_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// recordsURL returns the URL of the query's records, followed by a path or a query string.
func (r *round) recordsURL(q *query, rest string) string {
	return "http://" + r.Proxy() + "/v1/topics/" + q.topicName + "/records" + rest
}

// ofHTTPError returns the cell for the body of an error.
func ofHTTPError(body string) (cell, error) {
	var refusal struct{ Reason apierr.Reason }
	err := json.Unmarshal([]byte(body), &refusal)
	if got, ok := refusals[refusal.Reason]; ok && err == nil {
		return got, nil
	}
	return "", fmt.Errorf("got the error %s", body)
}

// parseLine decodes a record of a list or a tail.
func parseLine(line string) (result, error) {
	var where struct {
		Partition *uint32
		Offset    uint64
		Time      string
	}
	if err := json.Unmarshal([]byte(line), &where); err != nil {
		return result{}, err
	}
	// A placeholder has the zero time, which no client could append.
	r, err := recordjson.Parse([]byte(strings.Replace(line, `"time":"0001-01-01T00:00:00Z",`, "", 1)))
	if err != nil {
		return result{}, fmt.Errorf("%w: %s", err, line)
	}
	r.Offset = where.Offset
	return result{where.Partition, r}, nil
}

func readHTTPOffset(r *round, q *query) (cell, error) {
	page, err := testutil.Fetch(q.ctx, testutil.OneShot(), r.recordsURL(q, fmt.Sprint("/", subjectOffset)))
	if err != nil {
		return "", err
	}
	if page.Code != http.StatusOK {
		return ofHTTPError(page.Body)
	}
	got := &logv1.Record{Key: []byte(page.Header.Get("Logd-Key")), Value: []byte(page.Body), Tombstone: page.Header.Get("Logd-Tombstone") == "true"}
	if erased := page.Header.Get("Logd-Header-" + record.HeaderErased); erased != "" {
		got.Headers = []*logv1.Header{{Key: record.HeaderErased, Value: []byte(erased)}}
	}
	got.Offset, err = strconv.ParseUint(page.Header.Get("Logd-Offset"), 10, 64)
	if err != nil {
		return "", err
	}
	return q.ofSubject(got)
}

// list returns the records of all pages of a list. The pages are short, so that the subject lies at their edges too.
func (r *round) list(q *query, parameters string) (all results, _ error) {
	for next := "?n=2&" + parameters; next != ""; {
		page, err := testutil.Fetch(q.ctx, testutil.OneShot(), r.recordsURL(q, next))
		if err != nil {
			return nil, err
		}
		if page.Code != http.StatusOK {
			return nil, fmt.Errorf("got the error %s", page.Body)
		}
		for line := range strings.Lines(page.Body) {
			got, err := parseLine(line)
			if err != nil {
				return nil, err
			}
			all = append(all, got)
		}
		next, _, _ = strings.Cut(strings.TrimPrefix(page.Header.Get("Link"), "<"), ">")
	}
	return all, nil
}

func listWith(order string) func(*round, *query) (cell, error) {
	return func(r *round, q *query) (cell, error) {
		all, err := r.list(q, order)
		if err != nil {
			return "", err
		}
		if order == "order=newest" {
			slices.Reverse(all)
		}
		return q.ofRange(all)
	}
}

// searchKey lists the records that have the subject's key. A topic with keys finds them by its index.
func searchKey(r *round, q *query) (cell, error) {
	all, err := r.list(q, "key="+subjectKey)
	if err != nil {
		return "", err
	}
	return q.ofSelection(all)
}

func tailFrom(from string) func(*round, *query) (cell, error) {
	return func(r *round, q *query) (cell, error) { return readTail(r, q, from) }
}

func readTail(r *round, q *query, from string) (cell, error) {
	resp, err := testutil.Open(q.ctx, testutil.OneShot(), r.recordsURL(q, "?from="+from), "Accept", "text/event-stream")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			return "", err
		}
		return ofHTTPError(string(body))
	}
	var all results
	isError := false
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 2*record.MaxLargeBytes)
	for !slices.ContainsFunc(all, q.isLast) && lines.Scan() {
		// Only an error's event has a name.
		isError = isError || strings.HasPrefix(lines.Text(), "event: ")
		data, isData := strings.CutPrefix(lines.Text(), "data: ")
		if !isData {
			continue
		}
		if isError {
			return ofHTTPError(data)
		}
		got, err := parseLine(data)
		if err != nil {
			return "", err
		}
		all = append(all, got)
	}
	if err := lines.Err(); err != nil {
		return "", err
	}
	return q.ofRange(all)
}
