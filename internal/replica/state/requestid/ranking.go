package requestid

import "container/heap"

// principal exists while it holds ids.
type principal struct {
	chain
	oldestTick uint32 // the tick that dates its oldest id
	name       uint64
	rank       [2]int32 // its index in each ranking, by order
}

type order uint8

const (
	bySize order = iota // most ids first
	byAge               // oldest id first
)

// ranking is a heap of all principals. The lower name breaks a tie, so all nodes agree on the first.
type ranking struct {
	order order
	all   []*principal
}

func (r *ranking) first() *principal   { return r.all[0] }
func (r *ranking) fix(p *principal)    { heap.Fix(r, int(p.rank[r.order])) }
func (r *ranking) remove(p *principal) { heap.Remove(r, int(p.rank[r.order])) }

func (r *ranking) Len() int { return len(r.all) }

func (r *ranking) Less(i, j int) bool {
	a, b := r.all[i], r.all[j]
	switch {
	case r.order == bySize && a.count != b.count:
		return a.count > b.count
	case r.order == byAge && a.oldestTick != b.oldestTick:
		return a.oldestTick < b.oldestTick
	}
	return a.name < b.name
}

func (r *ranking) Swap(i, j int) {
	r.all[i], r.all[j] = r.all[j], r.all[i]
	r.all[i].rank[r.order] = int32(i)
	r.all[j].rank[r.order] = int32(j)
}

func (r *ranking) Push(x any) {
	p := x.(*principal)
	p.rank[r.order] = int32(len(r.all))
	r.all = append(r.all, p)
}

func (r *ranking) Pop() any {
	last := len(r.all) - 1
	p := r.all[last]
	r.all[last] = nil
	r.all = r.all[:last]
	return p
}
