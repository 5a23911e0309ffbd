package sim

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/wire/record"
)

// The rules of bucket's DESIGN.md. checkRemoval has the nodes' side of B1.
const (
	ruleLastCopy   = "no last copy goes"        // B1, B4
	ruleWholePoint = "a restore point is whole" // B2
	ruleOneWriter  = "no false conflict"        // B3
)

var errSimBucket = errors.New("the simulated bucket fails")

// bucketOf returns a bucket with outages, delays, lost responses, and writes that arrive long after they have failed.
func (w *world) bucketOf(n *simNode) bucket.Config {
	if !w.opt.bucket {
		return bucket.Config{}
	}
	client := w.bucket.Client()
	client.SetFault(func(ctx context.Context, op, name string, effect func() error) error {
		isWrite := op == "put" || op == "replace" || op == "delete"
		checked := func() error {
			if !isWrite {
				return effect()
			}
			w.o.mu.Lock()
			defer w.o.mu.Unlock()
			err := effect()
			if err == nil && op != "put" {
				w.checkBucket(op, name)
			}
			return err
		}
		rng, odds := rand.New(rand.NewPCG(w.opt.seed, uint64(time.Now().UnixNano())+uint64(len(name)))), 200
		if op == "replace" {
			odds = 16
		}
		switch k := rng.IntN(odds); {
		case !n.alive.Load():
		case wait.IsClosed(w.stop):
			return checked()
		case time.Now().Unix()%50 >= 46, k == 0:
		case k == 1:
			_ = checked()
		case k == 2 && isWrite:
			time.AfterFunc(time.Millisecond<<rng.IntN(15), func() { _ = checked() })
		case wait.Sleep(ctx, time.Duration(rng.IntN(1<<rng.IntN(28)))) == nil:
			return checked()
		}
		return errSimBucket
	})
	return bucket.Config{Store: client, LocalBytes: n.host.cache / 4, CacheBytes: 32 << 20, PointInterval: time.Second, DeleteDelay: 2 * time.Second}
}

// mayEvict reports whether a file is a pack that the bucket has.
func (w *world) mayEvict(name string) bool {
	_, _, err := w.bucket.Load(context.Background(), bucket.PacksDir+name)
	return err == nil && strings.HasSuffix(name, ".pack")
}

// checkBucket follows a deletion or a conditional write; the oracle's mu is held.
func (w *world) checkBucket(op, name string) {
	switch o := w.o; {
	case name == bucket.ConflictName:
		o.violateLocked(ruleOneWriter, "%s", w.bucket.Objects()[name])
	case name == bucket.HeadName:
		if err := w.checkPoint(); err != nil {
			o.violateLocked(ruleWholePoint, "%v", err)
		}
	case slices.Contains(o.packs.point, name):
		o.violateLocked(ruleWholePoint, "%s %s", op, name)
	case slices.Contains(namesOf(o.packs.Runs), strings.TrimPrefix(name, bucket.PacksDir)):
		o.violateLocked(ruleLastCopy, "%s %s", op, name)
	case strings.HasPrefix(name, bucket.PacksDir):
		o.counts.Swept++
	}
}

// checkPoint searches the objects of the head's point for each record that the model had retained at its entry.
func (w *world) checkPoint() error {
	ctx, o := context.Background(), w.o
	head, err := bucket.ReadHead(ctx, w.bucket)
	if err != nil || len(head.Points) == 0 {
		return err
	}
	p := head.Points[len(head.Points)-1]
	m, err := p.ReadManifest(ctx, w.bucket)
	if err != nil {
		return err
	}
	o.counts.Points++
	o.packs.point = nil
	for _, part := range slices.Concat(p.Manifest, p.State) {
		o.packs.point = append(o.packs.point, part.Name)
	}
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)) // only a wrong option fails
	defer decoder.Close()
	found := map[string]bool{}
	for _, name := range namesOf(m.Runs) {
		data, _, err := w.bucket.Load(ctx, bucket.PacksDir+name)
		o.packs.point = append(o.packs.point, bucket.PacksDir+name)
		if err != nil {
			return err
		}
		data, _ = decoder.DecodeAll(data, nil) // only packs matter
		for text := range tags(string(data)) {
			found[text] = true
		}
	}
	for _, t := range o.model.topics {
		for i := range t.records {
			r := &t.records[i]
			if !r.appendedBy.isBy(p.Index) || r.deletedBy.isBy(p.Index) || r.erasedBy.isBy(p.Index) || t.mayLack(record.Offset(i)) {
				continue
			}
			for text := range tags(r.text) {
				if !found[text] {
					o.violateLocked(ruleWholePoint, "the point at entry %d lacks offset %d of %s: %+v", p.Index, i, t.name, *r)
				}
			}
		}
	}
	return p.State.Read(ctx, w.bucket, func(r io.Reader) error { _, err := machine.Thaw(r, &m); return err })
}
