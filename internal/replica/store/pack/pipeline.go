package pack

import (
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// groupBytes is the size of a group, and about a millisecond of work. A smaller group would not be worth a
	// goroutine, and a larger one would keep a task from pausing in time.
	groupBytes = 192 << 10
	// itemBytes is what a chunk adds to the weight of a group besides its size.
	itemBytes = 2 << 10
	// maxCores bounds the memory of a pipeline. A task's own goroutine could not feed more.
	maxCores = 8
	// spareGroups keep the cores busy while the task's goroutine waits for the oldest group, or for the disk.
	spareGroups = 2
	// heavyBytes is more than the weight of any group without a large record. The task's own goroutine works on a heavier
	// group, and drops its memory. Otherwise ten groups could each keep twice 8 MiB.
	heavyBytes = record.MaxProduceBatch + 2*groupBytes
)

// group is some consecutive items, and the memory to which they refer.
type group[T any] struct {
	items   []T
	in, out []byte
	batches []Batch
	weight  int64
	done    chan struct{}
}

// pipeline computes on several cores, and passes the results on in order. So a task's files do not depend on the number of
// cores. Only work runs outside the task's goroutine, and it does no I/O. The owner calls stop in the end.
type pipeline[T any] struct {
	cores  func() int // see Task.Cores
	work   func(*group[T])
	finish func(*T) // the item is valid only during the call

	open       *group[T]
	busy, free []*group[T]
}

func newPipeline[T any](t *Task, work func(*group[T]), finish func(*T)) *pipeline[T] {
	return &pipeline[T]{cores: t.Cores, work: work, finish: finish, open: new(group[T])}
}

// keep returns a copy of b for the next item.
func (p *pipeline[T]) keep(b []byte) []byte {
	g := p.open
	g.in = append(g.in, b...)
	return g.in[len(g.in)-len(b):]
}

// add queues an item with that many bytes of records. It may finish earlier items, and this one.
func (p *pipeline[T]) add(item T, bytes int64) {
	g := p.open
	g.items = append(g.items, item)
	g.weight += bytes + itemBytes
	if g.weight < groupBytes {
		return
	}
	cores := 1
	if p.cores != nil {
		cores = min(p.cores(), maxCores)
	}
	if cores == 1 || g.weight > heavyBytes {
		p.drain()
		return
	}
	g.done = make(chan struct{})
	go func() {
		defer close(g.done)
		p.work(g)
	}()
	p.busy = append(p.busy, g)
	p.finishUntil(cores + spareGroups - 1)
	if n := len(p.free) - 1; n >= 0 {
		p.open, p.free = p.free[n], p.free[:n]
	} else {
		p.open = new(group[T])
	}
}

// drain finishes all items.
func (p *pipeline[T]) drain() {
	p.work(p.open)
	p.finishUntil(0)
	p.finishGroup(p.open)
}

// finishUntil finishes the oldest groups until that many are busy.
func (p *pipeline[T]) finishUntil(busy int) {
	for len(p.busy) > busy {
		g := p.busy[0]
		<-g.done
		p.busy = slices.Delete(p.busy, 0, 1)
		p.finishGroup(g)
		p.free = append(p.free, g)
	}
}

func (p *pipeline[T]) finishGroup(g *group[T]) {
	for i := range g.items {
		p.finish(&g.items[i])
	}
	if g.weight > heavyBytes {
		*g = group[T]{}
		return
	}
	*g = group[T]{items: g.items[:0], in: g.in[:0], out: g.out[:0], batches: g.batches[:0]}
}

// stop waits for the goroutines, and drops their results.
func (p *pipeline[T]) stop() {
	for _, g := range p.busy {
		<-g.done
	}
}
