package monitor

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestGroupsHaveWholeLagsAndBoundedSeries(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var e fakeCatalog
		for p := range 300 {
			e.add(record.RowName("orders", p), "restored", false, 990).Committed.IsCreator = p > 0
		}
		e.add("orders", "restored", true, 100)
		e.add("orders", "native", false, 100)
		for i := range 1500 {
			g := catalog.KafkaGroup{HasRow: true}
			g.Name = fmt.Sprint("g", i)
			g.State = entry.GroupStable
			g.Version = uint64(i)
			g.MemberCount = 1
			e.groups = append(e.groups, g)
			e.add("views", g.Name, false, 999)
		}
		e.groups[7].State = entry.GroupPreparing
		e.groups[1499].MemberCount = 0

		v := e.surveyor().survey().groups
		require.Len(t, v.lags, maxGroupLags)
		require.Equal(t, []string{"orders/restored in 300: 3000 and 0 held, 10s", "views/g0 in 1: 1 and 0 held, 1s"}, describe(v.lags[:2]))
		require.EqualValues(t, 501, v.unnamedLag)
		require.Len(t, v.named, maxNamedGroups)
		require.Equal(t, []string{"g7", "g1498"}, []string{v.named[0].Name, v.named[1].Name})
	})
}

func TestAPartitionWithoutACommitCountsFromItsStart(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		e := fakeCatalog{
			assigned:    map[string][]string{"new": {"orders"}, "begun": {"orders"}},
			uncommitted: map[record.Consumer][]string{{Topic: "orders", Name: "new"}: {"orders", "orders:1"}, {Topic: "orders", Name: "begun"}: {"orders:1"}},
		}
		for name := range e.assigned {
			e.groups = append(e.groups, catalog.KafkaGroup{Name: name, MemberCount: 1, HasRow: true})
		}
		e.add("orders", "begun", false, 997)
		s := e.surveyor()
		v := s.survey()
		require.Equal(t, []string{"orders/new in 2: 1800 and 0 held, 0s", "orders/begun in 2: 903 and 0 held, 15m0s"}, describe(v.groups.lags))
		require.Equal(t, describe(v.groups.lags[1:]), describe(v.named), "a group that never commits has no cursor")
		require.Zero(t, v.total.skipped, "it has lost none of the records before the start")

		e.changed = []string{}
		e.lags = 0
		require.Equal(t, describe(v.groups.lags), describe(s.survey().groups.lags))
		require.Zero(t, e.lags, "the ages are read once")
	})
}
