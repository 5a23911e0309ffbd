// Command demo shows failover with real processes. It runs three storage nodes and one proxy, connects naive producers
// and tails of three topics to the proxy, and kills the leader twice. It ends with one line of figures, and fails if a
// figure is wrong.
package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// The opening of "Alice's Adventures in Wonderland" (Lewis Carroll, 1865; public domain).
//
//go:embed alice.txt
var alice string

// topics lists the topics that receive the records, round robin. The first is the unnamed log.
var topics = []string{"", "orders", "audit"}

func main() {
	var d demo
	flag.StringVar(&d.bin, "bin", "bin", "folder with logd and logproxy")
	flag.StringVar(&d.dir, "dir", "", "where to keep data and logs (default: a temporary folder, removed at the end)")
	flag.Uint64Var(&d.records, "records", 100_000, "how many records to write")
	flag.IntVar(&d.producers, "producers", 64, "how many naive producers")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), "Usage: demo [flags]\n\nKills the leader of a real cluster twice under load and counts lost and duplicated records.\n\n")
		flag.PrintDefaults()
	}
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithTimeoutCause(ctx, 3*time.Minute, errors.New("the demo took more than three minutes"))
	err := d.run(ctx)
	cancel()
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

type demo struct {
	bin, dir  string
	records   uint64
	producers int

	start        time.Time
	tty          bool      // stdout is a terminal, so the progress line is rewritten in place
	lastProgress time.Time // when progress was last shown
}

func (d *demo) run(ctx context.Context) error {
	d.start = time.Now()
	d.tty = term.IsTerminal(int(os.Stdout.Fd()))
	return harness.InDir(d.dir, "logd-demo-", d.logf, func(dir string) error { return d.runIn(ctx, dir) })
}

// runIn runs the demo with its data and logs in dir.
func (d *demo) runIn(ctx context.Context, dir string) (err error) {
	d.logf("starting three nodes and a proxy")
	c, proxy, leader, err := harness.Up(ctx, harness.Options{Bin: d.bin, Dir: dir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	d.logf("%s leads; %d naive producers and three tails use default, orders and audit at the proxy %s", leader.Name, d.producers, proxy.Addr)

	conns := make([]grpc.ClientConnInterface, d.producers)
	for i := range conns {
		conn, err := harness.Naive(proxy.Addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		conns[i] = conn
	}
	tailConn, err := harness.Naive(proxy.Addr)
	if err != nil {
		return err
	}
	defer tailConn.Close()

	for _, topic := range topics[1:] { // a tail needs its topic to exist
		if _, err := logv1.NewTopicsClient(tailConn).CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: topic}); err != nil {
			return fmt.Errorf("create topic %s: %w", topic, err)
		}
	}

	load := &harness.Load{Topics: topics, Producers: d.producers, Total: d.records, Text: strings.Split(strings.TrimSpace(alice), "\n")}
	tail := startTail(ctx, tailConn)
	defer tail.stop()
	produced := make(chan struct{})
	go func() { // ends with ctx or load.Stop, and is joined below
		defer close(produced)
		load.Run(ctx, conns...)
	}()
	defer func() { load.Stop(); <-produced }()

	// The leader dies at a third and at two thirds of the way.
	if err := d.until(ctx, load, tail, d.records/3); err != nil {
		return err
	}
	first, err := d.kill(ctx, c)
	if err != nil {
		return err
	}
	if err := d.awaitNewLeader(ctx, c, first); err != nil {
		return err
	}
	if err := d.restart(ctx, c, first, load, tail); err != nil {
		return err
	}
	if err := d.until(ctx, load, tail, 2*d.records/3); err != nil {
		return err
	}
	second, err := d.kill(ctx, c)
	if err != nil {
		return err
	}
	if err := d.until(ctx, load, tail, d.records); err != nil {
		return err
	}
	<-produced
	if err := d.restart(ctx, c, second, load, tail); err != nil {
		return err
	}
	return d.verdict(ctx, c, tailConn, load, tail)
}

// kill ends the leader with SIGKILL.
func (d *demo) kill(ctx context.Context, c *harness.Cluster) (*harness.Node, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if err := leader.Kill(); err != nil {
		return nil, err
	}
	d.logf("killed the leader, %s, with SIGKILL", leader.Name)
	return leader, nil
}

// awaitNewLeader waits until another node has replaced the dead one as leader.
func (d *demo) awaitNewLeader(ctx context.Context, c *harness.Cluster, dead *harness.Node) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return fmt.Errorf("after %s died: %w", dead.Name, err)
	}
	d.logf("%s leads", leader.Name)
	return nil
}

// restart starts a killed node and waits until it has caught up.
func (d *demo) restart(ctx context.Context, c *harness.Cluster, n *harness.Node, load *harness.Load, tail *tail) error {
	at := load.Acked()
	if err := n.Start(); err != nil {
		return err
	}
	begun := time.Now()
	err := harness.Until(ctx, func() error {
		d.progress(load, tail)
		st, err := c.Stats(ctx, n)
		if err != nil {
			return err
		}
		if !st.GetReady() || st.GetVisible() < at {
			return fmt.Errorf("%s has %d of %d records", n.Name, st.GetVisible(), at)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s did not catch up: %w; the end of its log:\n%s", n.Name, err, n.Tail(30))
	}
	d.logf("%s is back and has caught up, in %s", n.Name, time.Since(begun).Round(time.Millisecond))
	return nil
}

// until waits for n acknowledgements or failures, and shows the progress.
func (d *demo) until(ctx context.Context, load *harness.Load, tail *tail, n uint64) error {
	err := harness.Until(ctx, func() error {
		d.progress(load, tail)
		if done := load.Acked() + load.Failed(); done < n {
			return fmt.Errorf("%d of %d records are answered", done, n)
		}
		return nil
	})
	return err
}

// verdict reads every node's whole log and compares it with the acknowledgements.
func (d *demo) verdict(ctx context.Context, c *harness.Cluster, conn grpc.ClientConnInterface, load *harness.Load, tail *tail) error {
	d.logf("reading every topic from each node")
	var errs []error
	var sum harness.Verdict
	for _, topic := range topics {
		v, err := d.compare(ctx, c, conn, topic, load.OffsetsIn(topic))
		if err != nil {
			errs = append(errs, fmt.Errorf("topic %s: %w", cmp.Or(topic, "default"), err))
		}
		sum = harness.Verdict{InLog: sum.InLog + v.InLog, Lost: sum.Lost + v.Lost, Duplicates: sum.Duplicates + v.Duplicates}
	}
	if err := tail.wait(ctx, sum.InLog); err != nil {
		errs = append(errs, fmt.Errorf("the naive tails: %w", err))
	}
	if err := load.Err(); err != nil {
		errs = append(errs, fmt.Errorf("%d naive producers saw an error; the first: %w", load.Failed(), err))
	}
	if sum.Lost+sum.Duplicates+tail.gaps.Load() > 0 || load.Acked() != load.Produced() || sum.InLog != load.Produced() {
		errs = append(errs, errors.New("the record counts are wrong"))
	}
	d.logf("done")
	err := errors.Join(errs...)
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		err = errors.New("failed")
	}
	fmt.Printf("produced %d  acked %d  in log %d  lost %d  duplicates %d  consumer gaps %d  held %d ms\n",
		load.Produced(), load.Acked(), sum.InLog, sum.Lost, sum.Duplicates, tail.gaps.Load(), load.LongestWait().Milliseconds())
	return err
}

// compare reads a topic from every node and returns the worst figures. It fails if nodes differ.
func (d *demo) compare(ctx context.Context, c *harness.Cluster, proxy grpc.ClientConnInterface, topic string, acked map[uint64]uint64) (worst harness.Verdict, err error) {
	next, err := harness.NextOffset(ctx, harness.InTopic(proxy, topic))
	if err != nil {
		return worst, err
	}
	worst, err = c.CheckNodes(ctx, c.Nodes, topic, next, acked)
	d.logf("topic %s has %d records", cmp.Or(topic, "default"), worst.InLog)
	return worst, err
}

func (d *demo) logf(format string, args ...any) {
	if d.tty {
		fmt.Print("\r\033[K")
	}
	fmt.Printf("%6.1fs  %s\n", time.Since(d.start).Seconds(), fmt.Sprintf(format, args...))
}

// progress rewrites one line on a terminal. Elsewhere it prints a line now and then.
func (d *demo) progress(load *harness.Load, tail *tail) {
	interval, end := 100*time.Millisecond, ""
	if !d.tty {
		interval, end = 2*time.Second, "\n"
	}
	if time.Since(d.lastProgress) < interval {
		return
	}
	d.lastProgress = time.Now()
	if d.tty {
		fmt.Print("\r\033[K")
	}
	fmt.Printf("%6.1fs  acked %d of %d, the tails have read %d%s", time.Since(d.start).Seconds(), load.Acked(), d.records, tail.read.Load(), end)
}
