package machine

import (
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// MaxErasedNames is for how many names a cluster remembers the last erasure. It is part of the format.
const MaxErasedNames = 10_000

// lastErasures remembers when records were last erased under each topic's name, also after the topic's deletion. A restore
// from an earlier time would bring those records back. Partitions and dead letters count under the name of their topic.
type lastErasures struct {
	byName table.Table[string, lastErasure]
	// forgottenUntil is a time up to which a name without a row may have had erasures; 0: it has had none.
	forgottenUntil int64

	history erasureHistory // empty before format 6
}

func newLastErasures() lastErasures {
	return lastErasures{byName: table.New(lastErasureSchema), history: erasureHistory{rows: table.New(pastErasureSchema)}}
}

type lastErasure struct {
	name string
	time int64
}

var lastErasureSchema = &table.Schema[string, lastErasure]{
	Key:     func(e *lastErasure) string { return e.name },
	Compare: strings.Compare,
	Fields: func(e *lastErasure, c *row.Codec) {
		c.String(1, &e.name)
		row.Int(c, 2, &e.time)
	},
}

func (s *topics) erasureSections() []section {
	if s.Format < entry.Format5 {
		return nil
	}
	check := func(e *lastErasure) error { return record.CheckTopic(e.name) }
	sections := []section{{23, "last_erasures", s.erased.byName, loader(s.erased.byName, check)}}
	if s.Format >= entry.Format6 {
		sections = append(sections, s.erased.history.section())
	}
	return sections
}

// erasedName returns "orders" for "orders:2.dead".
func erasedName(topic string) string {
	name := record.BaseTopic(topic)
	for {
		source, isLetters := strings.CutSuffix(name, record.DeadSuffix)
		if !isLetters || record.CheckTopic(source) != nil {
			return name
		}
		name = source
	}
}

func (x *lastErasures) last(topic string) int64 {
	if e := x.byName.Get(erasedName(topic)); e != nil {
		return e.time
	}
	return x.forgottenUntil
}

// note remembers an erasure. The name's time rises even if the leader's clock has gone back, so that judgeRestore notices it.
func (x *lastErasures) note(topic string, now int64) {
	name := erasedName(topic)
	now = max(now, x.last(name)+1)
	if x.byName.Get(name) != nil {
		x.byName.Edit(name).time = now
		return
	}
	if x.byName.Len() >= MaxErasedNames {
		x.forgetOldest()
	}
	x.byName.Insert(lastErasure{name, now})
}

func (x *lastErasures) forgetOldest() {
	var oldest *lastErasure
	for e := range x.byName.All {
		if oldest == nil || e.time < oldest.time {
			oldest = e
		}
	}
	x.forgottenUntil = max(x.forgottenUntil, oldest.time)
	x.byName.Delete(oldest.name)
}

// adoptErasures precedes the switch to format 5. Older formats know only whether the cluster has ever erased anything.
func (m *Machine) adoptErasures(switchedAt int64) {
	if s := m.topics; s != nil && s.Format < entry.Format5 && s.packs.Urgent != 0 {
		s.erased.forgottenUntil = switchedAt
	}
}

// LastErasure returns when records of a topic with that name, or of its dead letters, were last erased, in unix ns, or 0.
// If isExact is false, the cluster has forgotten that, and knows only that no erasure came later.
func (m *Machine) LastErasure(topic string) (at int64, isExact bool) {
	if m.topics == nil {
		return 0, true
	}
	x := &m.topics.erased
	return x.last(topic), x.forgottenUntil == 0 || x.byName.Get(erasedName(topic)) != nil
}
