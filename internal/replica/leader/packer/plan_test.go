package packer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

type unlimitedNode struct{ Node }

func (unlimitedNode) Retention() retention.Limits { return retention.Limits{} }

func TestErasureDoesNotWaitForOtherRewrites(t *testing.T) {
	expiring, erased := manifest.Number{Counter: 1}, manifest.Number{Counter: 2}
	v := new(catalog.View)
	v.Requested, v.Urgent = 7, 7
	v.Runs = manifest.Runs{
		{From: 0, To: 10, Packs: []manifest.File{{Number: expiring, Size: 100}}},
		{From: 10, To: 20, Packs: []manifest.File{{Number: erased, Size: 100}}},
	}
	l := &leader{
		Packer: &Packer{Config: Config{Node: unlimitedNode{}, SegmentBytes: 100}},
		purge:  purgeRound{index: 7, dirty: map[manifest.Number]int64{erased: 1}},
	}
	l.usage.Store(&Usage{Usage: &pack.Usage{Deleted: map[manifest.Number]int64{expiring: 60, erased: 1}}})
	first := func(disk Disk) manifest.Runs {
		for task := range l.tasks(t.Context(), v, disk, nil) {
			return task.runs
		}
		return nil
	}
	require.Equal(t, v.Runs[1:], first(Disk{}))
	require.Equal(t, v.Runs[:1], first(Disk{IsShort: true}), "freeing space goes first")
}

func TestCompactionTakesTurnsWithOtherTasks(t *testing.T) {
	v := new(catalog.View)
	v.Runs = manifest.Runs{{To: 10, Packs: []manifest.File{{Size: 100}}}}
	l := &leader{Packer: &Packer{Config: Config{Node: unlimitedNode{}, SegmentBytes: 100}}}
	l.keys.pass = pass{topics: make([]passTopic, 1), to: 10}
	l.usage.Store(&Usage{Usage: &pack.Usage{Deleted: map[manifest.Number]int64{{}: 60}}})
	first := func() string {
		for task := range l.tasks(t.Context(), v, Disk{IsShort: true}, nil) {
			return task.kind
		}
		return ""
	}
	require.Equal(t, kindCompact, first())
	l.turns = map[string]time.Time{kindCompact: time.Now().Add(time.Hour)}
	require.Equal(t, kindRewrite, first())
}
