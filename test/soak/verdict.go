package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/test/harness"
)

// usage holds the resources that the proxy's process uses.
type usage struct {
	goroutines, files, memory, connections, calls float64
}

func (v usage) String() string {
	return fmt.Sprintf("%.0f goroutines, %.0f files, %.0f MiB, %.0f connections, %.0f calls",
		v.goroutines, v.files, v.memory/(1<<20), v.connections, v.calls)
}

func (s *soak) proxyUsage(ctx context.Context) (v usage, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	values, err := harness.Metrics(ctx, s.proxy.Admin)
	if err != nil {
		return v, err
	}
	for name, to := range map[string]*float64{
		"go_goroutines": &v.goroutines, "process_open_fds": &v.files, "process_resident_memory_bytes": &v.memory,
		"logproxy_connections": &v.connections, "logproxy_calls": &v.calls,
	} {
		var ok bool
		*to, ok = values[name]
		if !ok {
			return v, fmt.Errorf("the proxy does not report %s", name)
		}
	}
	return v, nil
}

// verdict compares the logs with the acknowledgements, and the proxy's current usage with its usage at the start.
func (s *soak) verdict(ctx context.Context, start usage) error {
	var errs []error
	s.logf("waiting until the proxy has released its resources")
	var v usage
	waitCtx, cancel := context.WithTimeout(ctx, releaseTimeout)
	err := wait.Poll(waitCtx, time.Second, func() (bool, error) {
		var err error
		v, err = s.proxyUsage(ctx)
		return v.goroutines <= start.goroutines+goroutineSlack && v.files <= start.files+fileSlack &&
			v.memory <= start.memory+s.memorySlack && v.calls == 0, err
	})
	cancel()
	if err != nil {
		errs = append(errs, fmt.Errorf("the proxy had %s at the start and still has %s: %w", start, v, err))
	}
	s.logf("at the end the proxy has %s", v)

	s.logf("reading the whole log from each node")
	if err := s.c.Ready(ctx); err != nil {
		return err
	}
	leader, err := s.c.Leader(ctx)
	if err != nil {
		return err
	}
	st, err := s.c.Stats(ctx, leader)
	if err != nil {
		return err
	}
	worst, err := s.c.CheckNodes(ctx, s.c.Nodes, "", st.GetVisible(), s.acked)
	if err != nil {
		errs = append(errs, err)
	}
	if worst.Lost+worst.Duplicates > 0 || worst.InLog != uint64(len(s.acked)) {
		errs = append(errs, errors.New("the record counts are wrong"))
	}
	s.logf("done: acked %d  in log %d  lost %d  duplicates %d  client errors 0  longest wait %s",
		len(s.acked), worst.InLog, worst.Lost, worst.Duplicates, time.Duration(s.counts.longest.Load()).Round(time.Millisecond))
	if len(errs) > 0 {
		return errors.Join(append(errs, errVerdict)...)
	}
	return nil
}
