// Command storage is the soak of packs, retention and erasure. It writes to topics with every kind of retention on three
// real nodes, while it deletes records, kills nodes, corrupts packs and fills disks. After each fault, every node must
// serve every retained record as it was acknowledged, and all nodes must have the same packs.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/logd-io/logd/test/harness"
)

type options struct {
	bin, dir, only string
	duration       time.Duration
	seed           uint64
	fullDisks      bool
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin", "folder with logd and logproxy")
	flag.StringVar(&o.dir, "dir", "", "where to keep data and logs (default: a temporary folder, removed on success)")
	flag.StringVar(&o.only, "only", "", "inject only the faults whose name contains this text")
	flag.DurationVar(&o.duration, "for", fullLength, "how long to inject faults; a shorter run than the default may miss some kinds")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano()), "seed for the values and the faults")
	flag.BoolVar(&o.fullDisks, "full-disks", true, "give each node a small filesystem, and fill it; needs unshare -rm")
	flag.Parse()
	if err := run(o); err != nil {
		fmt.Fprintf(os.Stderr, "the soak with -seed %d failed: %v\n", o.seed, err)
		os.Exit(1)
	}
}

func run(o options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if o.fullDisks {
		if err := enterNamespace(ctx); err != nil {
			return fmt.Errorf("this machine offers no private filesystems; pass -full-disks=false to run the rest: %w", err)
		}
	}
	return harness.InDir(o.dir, "logd-soak-", say, func(dir string) error {
		say("seed %d, logs in %s", o.seed, dir)
		o.dir = dir
		return (&soak{options: o}).run(ctx)
	})
}

// say prints a line with the time, by which it can be matched with the nodes' logs.
func say(format string, args ...any) {
	fmt.Println(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}
