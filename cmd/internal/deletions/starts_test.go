package deletions

import (
	"context"
	"time"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// This file has the rule for a Kafka reader that has asked where a partition begins: retention keeps that start readable for
// five minutes. Otherwise the reader's first fetch could be out of range, and the client would skip to the end.

const (
	startKept     = 5 * time.Minute
	maxStartKept  = startKept + 30*time.Second
	earliestStart = -2 // the timestamp with which ListOffsets asks for it
)

// reportedStart is the last response of ListOffsets about a partition.
type reportedStart struct {
	offset uint64
	at     time.Time
	// isNoted says that the cluster may know of a report for the topic. Only partition 0 has it.
	isNoted bool

	assumedAt time.Time // when a new leader may have assumed one
}

// listStart may get a later offset than the lowest, but must hide only the records that retention may delete.
func (w *world) listStart(t *topic) {
	var start uint64
	began := time.Now()
	w.topics[t.base()].start.isNoted = true
	w.callKafka("ListOffsets", t.name, func(ctx context.Context, k nodev1.KafkaClient) (*nodev1.KafkaError, error) {
		res, err := k.ListOffsets(ctx, &nodev1.ListOffsetsRequest{
			Topics:     [][]byte{[]byte(t.base())},
			Partitions: []*nodev1.ListOffsetsRequest_Partition{{Partition: t.number(), Timestamp: earliestStart}},
		})
		if err != nil {
			return nil, err
		}
		start = uint64(res.Partitions[0].GetSearch().GetOffset())
		return res.Partitions[0].Error, nil
	}, func() {
		t.start.at = time.Time{} // the new start may lie after records that only an earlier report keeps
		holds := t.holds         // or a transaction
		t.holds = nil
		w.allowDeletions()
		t.holds = holds
		for _, r := range t.readable() {
			if r.offset < start && len(r.allowed) == 0 {
				w.violation("hidden without a cause", "the start %d lies after %s", start, describeRecord(t, r))
			}
		}
		t.start.offset = start
		t.start.at = began
	})
}

// isPromised reports whether retention must spare a record, also after an election.
func (t *topic) isPromised(r *item) bool {
	return r.offset >= t.start.offset && time.Since(t.start.at) < startKept
}

// mayKeepStart reports whether retention may be waiting for a reader.
func (t *topic) mayKeepStart() bool {
	return time.Since(t.start.at) < maxStartKept || time.Since(t.start.assumedAt) < maxStartKept
}

// noteAssumedStart follows: a new leader assumes a report for each partition of a topic that has ever had one.
func (m *model) noteAssumedStart(t *topic) {
	if time.Since(m.electedAt) <= shortWhile && m.topics[t.base()].start.isNoted {
		t.start.assumedAt = time.Now()
	}
}

// replayedTopic asks for the start of a topic at its size, and lets a writer go on.
func replayedTopic(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainSize": 4 << 10})
	produce := func() {
		for range 4 {
			w.produce(t, 2000, 0, "")
		}
		w.sleep(4 * time.Second)
	}
	produce()
	w.listStart(t)
	if len(w.voters) > 1 {
		w.elect()
	}
	produce()
	if oldest := t.firstFrom(0); oldest != nil {
		w.countIf("spared reported start", t.minBytes(oldest) > t.config.RetainSize)
	}
	if !detour() && len(w.voters) == 1 { // minutes with three voters cost too much
		w.sleepUnchecked(maxStartKept)
		w.sleep(2 * shortWhile)
	}
}
