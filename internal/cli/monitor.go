package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// MonitorCommand returns the monitor command, which shows the log of a process. processKind names the process in the
// help, such as "node". adminFlags adds the flags that locate its admin server.
func MonitorCommand(processKind string, adminFlags func(*flag.FlagSet, Env) *AdminConnect) Command {
	return Command{
		Name:     "monitor",
		Synopsis: "Show the log of a running " + processKind + " at any level",
		Long: `Shows new lines of the log until you stop it or the process ends. The level applies
only here: the process's own log keeps its level. If lines come faster than they can
be shown, some are dropped, and a line says how many.`,
		Examples: "monitor -log-level debug\nmonitor -log-level trace -name access -log-format json",
		Setup: func(fs *flag.FlagSet, env Env) Action {
			admin := adminFlags(fs, env)
			q := url.Values{}
			set := func(flag, key, usage string) {
				fs.Func(flag, usage, func(s string) error { q.Set(key, s); return nil })
			}
			set("log-level", "log_level", "`trace|debug|info|warn|error`. Default: info")
			set("log-format", "format", "`text|json`. Default: the format of the process's own log")
			set("name", "name", "show only the logger with that `name` and those below it, such as replica or replica.raft")
			return func(ctx context.Context, _ []string) error {
				a, err := admin.Open()
				if err != nil {
					return err
				}
				return a.Monitor(ctx, q, env.Stdout)
			}
		},
	}
}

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
