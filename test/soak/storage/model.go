package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

const (
	valueSize  = 2000
	recordSize = valueSize + 64 // no record counts for more in retention
	batchSize  = 8
	marker     = "<<soak " // begins each value, before its topic and offset
	forever    = 365 * 24 * time.Hour

	clusterSize = 8 << 20
	// Two topics share the cluster's size. Each keeps its half, less what a cut rounds away.
	clusterShare = clusterSize/2 - 1<<20
)

// topic is what the cluster must hold of one topic. It has one writer, so a value can be computed from its offset.
type topic struct {
	name     string
	seed     uint64
	age      time.Duration // without an age and a size, the topic shares the cluster's size
	size     uint64
	hasJobs  bool
	hasKeys  bool          // it keeps only the newest record of each
	isRandom bool          // no value is compressible; otherwise most are
	pause    time.Duration // between two batches

	mu        sync.Mutex
	records   []fate // by offset, including those that await their acknowledgement
	acked     uint64
	trimmed   uint64
	isDeleted bool
	refusal   error // the result of the last produce
}

// fate is what has happened to a record.
type fate struct {
	sentAt                             time.Time
	isErased, isScheduled, isDelivered bool
}

func (t *topic) locked(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

func (t *topic) progress() (acked uint64, refusal error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.acked, t.refusal
}

func (t *topic) value(offset uint64) []byte {
	v := bytes.Repeat([]byte("text"), valueSize/4)
	n := copy(v, fmt.Sprintf("%s%s %d %d ", marker, t.name, offset, t.seed))
	random := v[n:]
	if !t.isRandom && offset/100%4 > 0 {
		random = random[:100]
	}
	_, _ = rand.NewChaCha8(sha256.Sum256(v[:n])).Read(random) // it never fails
	return v
}

// checkRecord compares r with what was sent for that offset.
func (t *topic) checkRecord(offset uint64, r *logv1.Record) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case offset >= uint64(len(t.records)):
		return fmt.Errorf("record %d of %s was never sent", offset, t.name)
	case r == nil || r.GetOffset() != offset:
		return fmt.Errorf("record %d of %s is lost", offset, t.name)
	case t.records[offset].isErased:
		if !client.IsErased(r) || len(r.GetValue()) > 0 {
			return fmt.Errorf("record %d of %s is not erased", offset, t.name)
		}
	case !bytes.Equal(r.GetValue(), t.value(offset)):
		return fmt.Errorf("record %d of %s has changed; it begins with %.40q", offset, t.name, r.GetValue())
	}
	return nil
}

// checkRange compares a node's offsets with the settings, the trims, and what was acknowledged before the node was asked.
func (t *topic) checkRange(o client.Offsets, acked uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	sent := uint64(len(t.records))
	switch {
	case o.Next < acked:
		return fmt.Errorf("records %d to %d of %s are lost", o.Next, acked-1, t.name)
	case o.Next > sent:
		return fmt.Errorf("record %d of %s was never sent", sent, t.name)
	case o.Lowest < t.trimmed:
		return fmt.Errorf("%s begins at %d, but was trimmed to %d", t.name, o.Lowest, t.trimmed)
	case o.Lowest == t.trimmed:
		return nil
	}
	age := time.Since(t.records[o.Lowest-1].sentAt)
	size := (sent - o.Lowest + batchSize) * recordSize
	if t.age > 0 && age >= t.age || t.size > 0 && size > t.size || t.age == 0 && t.size == 0 && !t.hasKeys && size > clusterShare {
		return nil
	}
	return fmt.Errorf("record %d of %s is lost: it is only %s old, and within the newest %d bytes", o.Lowest-1, t.name, age, size)
}

// isRemoved reports whether a purge must remove that record from all files.
func (t *topic) isRemoved(offset uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isDeleted || offset < t.trimmed || offset < t.acked && t.records[offset].isErased
}

// checkJobs compares a queue's unfinished jobs with those that were acknowledged before it was asked. The lowest offset
// proves nothing here: it may pass a job whose lease never reached a worker.
func (t *topic) checkJobs(listed map[uint64]*logv1.Record, acked uint64) (scheduled int, _ error) {
	for offset := range acked {
		var f fate
		t.locked(func() { f = t.records[offset] })
		if f.isScheduled {
			scheduled++
		} else if f.isDelivered {
			continue
		}
		if err := t.checkRecord(offset, listed[offset]); err != nil {
			return 0, fmt.Errorf("unfinished job: %w", err)
		}
	}
	return scheduled, nil
}
