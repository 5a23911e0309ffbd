// Command benchmirror compares logd mirror with a plain copy, in which one connection reads the source and a
// ProduceStream writes the records to the target.
//
// Every goal ends in a line "GOAL <name> <figure> <target> ok|MISS".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// window is how many records a ProduceStream has in flight.
const window = 4096

type bench struct {
	benchkit.Settings
	bin string
}

// site is a cluster and a client of its leader.
type site struct {
	*harness.Cluster
	leader *client.Client
}

// round holds the rates of both contenders in records per second, and the mirror's memory.
type round struct{ stream, mirror, memory float64 }

func main() {
	b := bench{Settings: benchkit.Settings{Rounds: 3}}
	flag.StringVar(&b.bin, "bin", "bin", "folder with logd and logproxy")
	c := benchkit.Command{
		Name: "benchmirror", About: "Measures a mirror between two clusters of three nodes, all on this machine.", Settings: &b.Settings,
		Figures: []benchkit.Figure{
			{Name: "small", Run: func(ctx context.Context) error { return b.withClusters(ctx, speedTest{b.Rounds, 100, 200_000}.measure) }},
			{Name: "large", Run: func(ctx context.Context) error {
				return b.withClusters(ctx, speedTest{b.Rounds, 16 << 10, 12_000}.measure)
			}},
			{Name: "topics", Extra: true, Run: func(ctx context.Context) error { return b.withClusters(ctx, manyTopics) }},
		},
	}
	os.Exit(c.Main())
}

// withClusters starts a source and a target cluster, passes them to the measure function, and then stops them.
func (b *bench) withClusters(ctx context.Context, measure func(ctx context.Context, from, to *site) error) (err error) {
	var from, to site
	for _, s := range []*site{&from, &to} {
		defer func() { err = errors.Join(err, s.close()) }()
		if err := s.start(ctx, harness.Options{Bin: b.bin, Heartbeat: 2 * time.Second}); err != nil {
			return err
		}
	}
	return measure(ctx, &from, &to)
}

// speedTest compares the mirror with the plain copy. In each round, both copy the same number of records of one size.
type speedTest struct {
	rounds, size int
	count        uint64
}

func (s speedTest) measure(ctx context.Context, from, to *site) (err error) {
	rounds := make([]round, s.rounds)
	for i := range rounds {
		if rounds[i], err = runRound(ctx, from, to, fmt.Sprint("round", i), s.size, s.count); err != nil {
			return err
		}
	}
	fmt.Printf("\n%s: stream %.0f/s, mirror %.0f/s with a peak of %.0f MiB\n", benchkit.SizeName(s.size),
		benchkit.Median(rounds, func(r round) float64 { return r.stream }), benchkit.Median(rounds, func(r round) float64 { return r.mirror }),
		benchkit.Median(rounds, func(r round) float64 { return r.memory }))
	benchkit.Goal.AtLeast(fmt.Sprintf("mirror/stream-%dB", s.size), benchkit.Median(rounds, func(r round) float64 { return r.mirror / r.stream }), 0.8, "x")
	return nil
}

// runRound fills a topic in the source, and has each contender copy it. The mirror's time includes its start.
func runRound(ctx context.Context, from, to *site, topic string, size int, count uint64) (r round, err error) {
	err = from.stream(ctx, topic, func(send func(*logv1.Record) error) (err error) {
		for i := uint64(0); i < count && err == nil; i++ {
			err = send(&logv1.Record{Value: make([]byte, size)})
		}
		return err
	})
	if err != nil {
		return r, err
	}
	began := time.Now()
	err = to.stream(ctx, topic+".streamed", func(send func(*logv1.Record) error) error {
		return from.leader.Topic(topic).ConsumeRange(ctx, 0, count, send)
	})
	if err != nil {
		return r, err
	}
	r.stream, began = float64(count)/time.Since(began).Seconds(), time.Now()
	mirror := harness.NewMirror(from.Cluster, to.Cluster, topic)
	if err := mirror.Start(); err != nil {
		return r, err
	}
	err = to.await(ctx, topic, count-1)
	r.mirror = float64(count) / time.Since(began).Seconds()
	peak, memErr := mirror.PeakMemory()
	r.memory = float64(peak) / (1 << 20)
	return r, errors.Join(err, memErr, mirror.Kill())
}

// await waits until a record is readable.
func (s *site) await(ctx context.Context, topic string, offset uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return harness.Until(ctx, func() error {
		_, err := s.leader.Topic(topic).Read(ctx, offset)
		return err
	})
}

// stream appends the records that the fill function sends, and waits for their acknowledgements.
func (s *site) stream(ctx context.Context, topic string, fill func(send func(*logv1.Record) error) error) error {
	p, err := s.leader.Topic(topic).Producer(ctx, window)
	if err != nil {
		return err
	}
	return errors.Join(fill(func(r *logv1.Record) error { return p.Send(ctx, r) }), p.Close(ctx))
}

func (s *site) start(ctx context.Context, opt harness.Options) (err error) {
	var leader *harness.Node
	if s.Cluster, _, leader, err = harness.Up(ctx, opt); err != nil {
		return err
	}
	conf, err := s.TLS("admin", leader, tlsconf.ALPNgRPC)
	if err == nil {
		s.leader, err = client.Dial(leader.RPC, conf)
	}
	return err
}

func (s *site) close() (err error) {
	if s.leader != nil {
		err = s.leader.Close()
	}
	if s.Cluster != nil {
		err = errors.Join(err, s.Close())
	}
	return err
}
