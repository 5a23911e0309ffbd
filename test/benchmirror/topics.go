package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

const (
	topicCount = 10_000
	partCount  = 50
	idleTime   = 10 * time.Second
)

// manyTopics mirrors 10,000 topics, and prints the cost of the mirror's start, of its idling and of a promotion.
func manyTopics(ctx context.Context, from, to *site) (err error) {
	for first := 0; first < topicCount; first += partCount {
		parts := make([]*logv1.TopicRecords, partCount)
		for i := range parts {
			parts[i] = from.leader.Topic(fmt.Sprint("t", first+i)).Part(&logv1.Record{})
		}
		if _, err := from.leader.ProduceBatch(ctx, fmt.Sprint(first), parts...); err != nil {
			return err
		}
	}
	mirror, began := harness.NewMirror(from.Cluster, to.Cluster, "*"), time.Now()
	if err := mirror.Start(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, mirror.Kill()) }()
	if err := to.await(ctx, fmt.Sprint("t", topicCount-1), 0); err != nil {
		return err
	}
	copied := time.Since(began)
	var cpu [2]time.Duration
	for i := range cpu { // the first wait lets the clusters settle
		time.Sleep(idleTime)
		if cpu[i], err = mirror.CPU(); err != nil {
			return err
		}
	}
	peak, err := mirror.PeakMemory()
	if err != nil {
		return err
	}
	began = time.Now()
	promote := append([]string{"mirror", "promote"}, harness.MirrorFlags(from.Cluster, to.Cluster)...)
	if out, err := exec.CommandContext(ctx, mirror.Path, promote...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %.1000s", err, out)
	}
	fmt.Printf("\n%d topics: copied in %.1f s, promoted in %.1f s; the mirror has a peak of %d MiB, and idles at %.1f %% of a CPU\n",
		topicCount, copied.Seconds(), time.Since(began).Seconds(), peak>>20, 100*float64(cpu[1]-cpu[0])/float64(idleTime))
	return nil
}
