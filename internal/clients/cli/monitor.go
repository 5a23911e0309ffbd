package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// Monitor copies the process's log to w until ctx or the process ends. query is the query of
// /api/monitor.
func (a *Admin) Monitor(ctx context.Context, query url.Values, w io.Writer) error {
	body, err := a.stream(ctx, "/api/monitor?"+query.Encode(), http.StatusBadRequest, http.StatusServiceUnavailable)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(w, &emptyLineFilter{r: body}); err != nil && ctx.Err() == nil {
		return fmt.Errorf("the log ended early: %w", err)
	}
	return nil
}

// emptyLineFilter drops empty lines, which only show that the connection is alive.
type emptyLineFilter struct {
	r      io.Reader
	inLine bool // within a line
}

func (s *emptyLineFilter) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	kept := p[:0]
	for _, c := range p[:n] {
		if c != '\n' || s.inLine {
			kept = append(kept, c)
		}
		s.inLine = c != '\n'
	}
	return len(kept), err
}
