package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
)

// maxAdminEvent is the largest event of /api/events.
const maxAdminEvent = 1 << 20

// Events calls onEvent for each server-sent event of /api/events. It blocks until ctx ends, onEvent fails, or the
// process announces that it is stopping.
func (a *Admin) Events(ctx context.Context, onEvent func(kind string, data []byte) error) error {
	return a.events(ctx, "", onEvent)
}

// EventsWithRecent is Events, but begins with the past events that the process remembers.
func (a *Admin) EventsWithRecent(ctx context.Context, onEvent func(kind string, data []byte) error) error {
	return a.events(ctx, "?after=0", onEvent)
}

func (a *Admin) events(ctx context.Context, query string, onEvent func(kind string, data []byte) error) error {
	body, err := a.stream(ctx, "/api/events"+query, http.StatusServiceUnavailable)
	if err != nil {
		return err
	}
	defer body.Close()
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxAdminEvent)
	kind := ""
	for lines.Scan() {
		field, value, _ := bytes.Cut(lines.Bytes(), []byte(": "))
		switch string(field) {
		case "event":
			kind = string(value)
			if kind == "end" {
				return nil
			}
		case "data":
			if err := onEvent(kind, value); err != nil {
				return err
			}
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("the events ended early: %w", err)
	}
	return errors.New("the events ended early: the process has gone")
}
