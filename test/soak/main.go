// Command soak runs a real cluster for minutes under every kind of stress at once: naive producers and
// consumers of every kind, clients that do not read or are hostile, and nodes that are killed and drained.
// Well-behaved clients must see no error. No record may be lost, duplicated or reordered. After all clients
// have left, the proxy must return to the resources that it used at the start.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	s := soak{out: os.Stdout, memorySlack: defaultMemorySlack}
	flag.StringVar(&s.bin, "bin", "bin", "folder with logd and logproxy")
	flag.StringVar(&s.dir, "dir", "", "where to keep data and logs (default: a temporary folder, removed at the end)")
	flag.DurationVar(&s.duration, "for", 10*time.Minute, "how long the load lasts")
	flag.DurationVar(&s.heartbeat, "heartbeat", 0, "Raft's heartbeat timeout (default: the program's)")
	flag.DurationVar(&s.hold, "hold", 10*time.Second, "the proxy's hold_timeout: how long it may be without a leader")
	flag.IntVar(&s.rate, "rate", 600, "approximate number of records to produce per second")
	flag.Uint64Var(&s.seed, "seed", uint64(time.Now().UnixNano()), "seed for the random choices")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), "Usage: soak [flags]\n\nRuns a cluster under mixed load, hostile clients, kills and drains, and checks for errors, lost records and leaks.\n\n")
		flag.PrintDefaults()
	}
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	limit := s.duration + 6*time.Minute // extra time to start, to shut down and to read all logs
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the soak took more than %s", limit))
	err := s.run(ctx)
	cancel()
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		if !errors.Is(err, errVerdict) {
			os.Exit(1)
		}
		os.Exit(2)
	}
}
